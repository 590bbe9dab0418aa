import { Client } from 'dynamo-client';
import { YjsProvider } from 'dynamo-client/yjs';
import * as Y from 'yjs';
import { bindTextarea } from './textarea.js';

const LABELS = {
  connecting: 'Connecting',
  syncing: 'Saving',
  synced: 'Saved',
  retrying: 'Retrying',
  disconnected: 'Offline',
};

const statusLine = /** @type {HTMLElement} */ (document.getElementById('status'));
const offlineInput = /** @type {HTMLInputElement} */ (document.getElementById('offline'));

const doc = new Y.Doc();
bindTextarea(/** @type {HTMLTextAreaElement} */ (document.getElementById('text')), doc.getText());

const endpoints = await (await fetch('endpoints.json')).json();
const provider = new YjsProvider(new Client({ endpoints, retryTimeoutMs: 0 }), 'docs', 'notes', doc, {
  onStatus(status, error) {
    statusLine.textContent = error ? `${LABELS[status]} (${error.message})` : LABELS[status];
    offlineInput.checked = status === 'disconnected';
  },
});

offlineInput.onchange = () => (offlineInput.checked ? provider.disconnect() : provider.connect());
addEventListener('beforeunload', (event) => {
  if (provider.status !== 'synced') event.preventDefault(); // unsent edits are only in memory
});
