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

/** True while the provider is disconnected because the tab is hidden. All edits are stored then. */
let paused = false;

const endpoints = await (await fetch('endpoints.json')).json();
const provider = new YjsProvider(new Client({ endpoints, retryTimeoutMs: 0 }), 'docs', 'notes', doc, {
  onStatus(status, error) {
    if (paused) return;
    statusLine.textContent = error ? `${LABELS[status]} (${error.message})` : LABELS[status];
    offlineInput.checked = status === 'disconnected';
    pauseWhileHidden();
  },
});

// Browsers open at most six connections to a node, so a hidden tab gives up its watch once its edits are stored.
function pauseWhileHidden() {
  if (document.hidden && provider.status === 'synced') {
    paused = true;
    provider.disconnect();
  } else if (!document.hidden && paused) {
    paused = false;
    provider.connect();
  }
}

document.addEventListener('visibilitychange', pauseWhileHidden);
offlineInput.onchange = () => (offlineInput.checked ? provider.disconnect() : provider.connect());
addEventListener('beforeunload', (event) => {
  if (!paused && provider.status !== 'synced') event.preventDefault(); // unsent edits are only in memory
});
