// An editor with TipTap, which stores documents and local copies as the text editor of release 0.15 did.
import { Editor } from '@tiptap/core';
import { Collaboration } from '@tiptap/extension-collaboration';
import { CollaborationCaret } from '@tiptap/extension-collaboration-caret';
import { StarterKit } from '@tiptap/starter-kit';
import { Client } from 'dynamo-client';
import { YjsProvider } from 'dynamo-client/yjs';
import { IndexeddbPersistence } from 'y-indexeddb';
import * as Y from 'yjs';

/** @param {string} endpoint @param {string} token @param {string} name @param {string} key */
globalThis.openTipTap = async (endpoint, token, name, key) => {
  const doc = new Y.Doc();
  await new IndexeddbPersistence(`${name}:${key}`, doc).whenSynced;
  const client = new Client({ endpoints: [endpoint], token });
  const provider = new YjsProvider(client, 'docs', key, doc, { awarenessKeyspace: 'cursors' });
  await provider.whenSynced();
  const editor = new Editor({
    element: document.body.appendChild(document.createElement('div')),
    extensions: [
      StarterKit.configure({ undoRedo: false, trailingNode: false }),
      Collaboration.configure({ document: doc }),
      CollaborationCaret.configure({ provider, user: { name, color: '#1d4ed8' } }),
    ],
  });
  Object.assign(globalThis, { tiptap: editor, provider });
};
