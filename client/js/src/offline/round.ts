// One round for some documents: read their keys, and then send the oldest change of each, or else adopt what was read.
//
// A browser cannot tell whether a failed write has left the device. So without a connection, the read fails in its
// place, and no change ages.
import { DynamoError } from '../errors.js';
import type { Value } from '../value.js';
import type { LocalCopy } from './local-copy.js';
import type { Attempt, Requests } from './requests.js';
import {
  acknowledge,
  adoptRead,
  afterFailure,
  cancelAttempt,
  isDeleteNext,
  type SentChange,
  type State,
  startAttempt,
  unsentEdits,
} from './state.js';

export const MAX_ROUND_DOCUMENTS = 500;
/** Nodes remember a change for at least ten times as long. */
const MAX_SEND_DELAY_MS = 60000;

/** "advanced" needs another round at once, and "failed" after a pause. "unreadable" has no value that is JSON. */
export type Outcome = { type: 'current' | 'advanced' } | { type: 'failed' | 'unreadable'; error: Error };

/** The copy must just have reloaded these documents. It throws an error that would be the same for any others. */
export async function round(copy: LocalCopy, requests: Requests, ids: string[]): Promise<Map<string, Outcome>> {
  const before = new Map(ids.map((id) => [id, copy.state(id)]));
  const outcomes = new Map<string, Outcome>();
  const reads = new Map<string, Value>();
  for (const [i, read] of (await requests.read([...before])).entries()) {
    const id = ids[i] as string;
    if (read instanceof DynamoError) outcomes.set(id, { type: 'failed', error: read });
    else reads.set(id, read);
  }
  if (reads.size === 0) return outcomes;

  const now = Date.now();
  const attempts = new Map<string, Attempt>();
  await copy.update([...reads.keys()], (state, id) => {
    const read = reads.get(id) as Value;
    // If another tab has written meanwhile, it may have sent a change that the read lacks.
    const isFresh = state.revision === before.get(id)?.revision;
    outcomes.set(id, { type: 'advanced' });
    attempts.delete(id);
    if (unsentEdits(state) === 0) return isFresh ? adopt(state, id, read) : state;
    if (isDeleteNext(state) && !isFresh) return state;
    const next = startAttempt(state, read, now);
    const { base, isEmpty, sent } = next;
    if (!sent) return next;
    const ifExists = !isEmpty && (sent.ifExists ?? copy.empty === null);
    attempts.set(id, { id, base: sent.ifAbsent ? null : base, sent, ifExists });
    return next;
  });

  for (const [firstAttempt, group] of byAge(attempts.values())) {
    for (const [id, error] of await send(copy, requests, group, firstAttempt, now)) {
      outcomes.set(id, { type: 'failed', error });
    }
  }
  return outcomes;

  function adopt(state: State, id: string, read: Value): State {
    try {
      outcomes.set(id, { type: 'current' });
      return adoptRead(state, read, copy.empty);
    } catch (error) {
      outcomes.set(id, { type: 'unreadable', error: error as Error });
      return state;
    }
  }
}

/** A batch states one age for all of its lines. An older one than its own could make a change too late. */
function byAge(attempts: Iterable<Attempt>): Map<number | undefined, Attempt[]> {
  const groups = new Map<number | undefined, Attempt[]>();
  for (const attempt of attempts) {
    const firstAttempt = attempt.sent.attempts > 1 ? attempt.sent.firstAttempt : undefined;
    if (!groups.get(firstAttempt)?.push(attempt)) groups.set(firstAttempt, [attempt]);
  }
  return groups;
}

/** Makes the attempts, and stores their outcomes. Returns the errors of the changes that need another. */
async function send(
  copy: LocalCopy,
  requests: Requests,
  attempts: Attempt[],
  firstAttempt: number | undefined,
  started: number,
): Promise<Map<string, Error>> {
  // A first attempt states no age. While this tab was suspended, another may have sent the change, and the
  // nodes may have forgotten it.
  const isOverdue = firstAttempt === undefined && Date.now() - started > MAX_SEND_DELAY_MS;
  const errors = isOverdue ? [] : await requests.send(attempts, firstAttempt);
  const results = new Map(attempts.map(({ id, sent }, i) => [id, { key: sent.idempotencyKey, error: errors[i] }]));
  const failures = new Map<string, Error>();
  await copy.update([...results.keys()], (state, id) => {
    const { key, error } = results.get(id) ?? {};
    const isSame = (sent?: SentChange): sent is SentChange => sent?.idempotencyKey === key;
    if (!isSame(state.sent)) return state;
    if (!error) return isOverdue ? cancelAttempt(state, state.sent) : acknowledge(state, state.sent);
    const next = afterFailure(state, state.sent, error);
    if (isSame(next.sent)) failures.set(id, error);
    return next;
  });
  return failures;
}
