// The questions before a change of the conflict policy or the resolver alters what clients get.
import { Problem } from './api.js';
import { say } from './ui.js';
import { confirm } from './confirm.js';

/** Whether the user agrees that clients get siblings instead of merged values. */
export const mayRemoveResolver = () =>
  confirm('Remove resolver', 'The nodes stop merging concurrent writes.', 'Clients will get siblings. Remove?');

/**
 * Sends a change of a keyspace or its resolver. If that is a switch to lww which would drop siblings, it has their merged
 * values stored. It has the others dropped only if the user agrees, and otherwise returns undefined.
 * @template T
 * @param {string} name
 * @param {(query: URLSearchParams) => Promise<T>} send
 * @returns {Promise<T | undefined>}
 */
export async function withoutSiblings(name, send) {
  for (let remedy = ''; ;) {
    try {
      return await send(new URLSearchParams(remedy && { siblings: remedy }));
    } catch (e) {
      const left = e instanceof Problem && e.conflicts;
      if (!left) throw e;
      if (!remedy && left.keys > left.unmerged) {
        say('Storing the merged values.');
        remedy = 'merge';
      } else if (remedy !== 'drop' && left.unmerged) {
        const keys = `${left.incomplete ? 'at least ' : ''}${left.unmerged} ${left.unmerged === 1 ? 'key' : 'keys'}`;
        const effect = `The siblings of ${keys} are not merged. The switch to lww keeps the newest sibling of each key, and drops the others.`;
        if (!(await confirm(`Drop siblings in ${name}?`, effect, 'Drop siblings'))) return undefined;
        remedy = 'drop';
      } else if (!(left.incomplete && left.stored)) {
        throw e; // otherwise the request has only run out of time
      }
    }
  }
}
