// The globals of the page that site_test.go serves.
import { Client } from 'dynamo-client';
import { OfflineCollection, OfflineDocument } from 'dynamo-client/offline';

Object.assign(globalThis, {
  connect(endpoints) {
    const login = localStorage.token && { token: () => localStorage.token, tokenMaxAgeMs: 0 };
    return Object.assign(globalThis, { endpoints, client: new Client({ endpoints, timeoutMs: 60000, ...login }) });
  },
  openList: (key, options) => OfflineDocument.open(client, 'docs', key, { empty: { items: [] }, ...options }),
  openAll: (prefix) => OfflineCollection.open(client, 'docs', prefix),
  editTogether: OfflineCollection.editTogether,
});
