// Stores several texts, all or none, in a storage that writes only one at a time. A journal first records what will be
// replaced. Its removal commits the writes. While it exists, the next user of the storage takes them back.
import type { OfflineStorage, Texts } from './transact.js';

/** The name of the journal, and of the lock that its users must hold. */
export const JOURNAL = 'dynamo-offline-journal';

/** Its JSON is the stored form, which every later release must read. The empty text stands for none. */
type Journal = [name: string, before: string, after: string][];

/** The storages that this process knows to have no journal. Two objects may stand for the same texts. */
let clean = new WeakSet<OfflineStorage>();

export async function write(storage: OfflineStorage, name: string, text: string): Promise<void> {
  await (text || !storage.removeItem ? storage.setItem(name, text) : storage.removeItem(name));
}

/** Replaces the texts `before` with those `after`. If it fails, a caller of `hasJournal` finds what is left of them. */
export async function writeAll(storage: OfflineStorage, before: Texts, after: Texts): Promise<void> {
  const journal: Journal = [...after].map(([name, text]) => [name, before.get(name) ?? '', text]);
  if (journal.length === 0) return;
  try {
    await write(storage, JOURNAL, JSON.stringify(journal));
    for (const [name, text] of after) await write(storage, name, text);
    await write(storage, JOURNAL, '');
  } catch (error) {
    clean = new WeakSet();
    throw error;
  }
}

export async function hasJournal(storage: OfflineStorage): Promise<boolean> {
  // Only collections write one, and they need getAllKeys.
  if (clean.has(storage) || !storage.getAllKeys) return false;
  const known = clean; // a write may fail meanwhile
  if (await storage.getItem(JOURNAL)) return true;
  known.add(storage);
  return false;
}

/** Takes back the writes of the journal, if there is one. */
export async function rollBack(storage: OfflineStorage): Promise<void> {
  const text = await storage.getItem(JOURNAL);
  if (!text) return;
  for (const [name, before, after] of JSON.parse(text) as Journal) {
    // A tab that knew nothing of the journal may have gone on from that text, and may have sent its edits.
    if (((await storage.getItem(name)) ?? '') === after) await write(storage, name, before);
  }
  await write(storage, JOURNAL, '');
}
