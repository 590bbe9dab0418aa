// Sends the saves and deletes of a key. Each has the condition that the key is as the user saw it, whatever the
// keyspace's policy, because that can change too. If the node refuses, the user decides.
import { basisOf, Problem } from './api.js';
import { h, button, panel, act, say } from './ui.js';

/** @typedef {import('./api.js').Basis} Basis */
/** @typedef {import('./key.js').Look} Look */
/**
 * @typedef {object} Write
 * @property {'Save' | 'Delete'} verb
 * @property {{basis: Basis}} seen lasts as long as the user can repeat the write
 * @property {(basis: Basis) => Promise<Response>} send
 * @property {() => void} [stored]
 * @property {boolean} [keepsAttributes] it takes the deadline and the metadata from the value that it replaces
 *
 * @typedef {object} Question a refused write, and how it can go on
 * @property {Write} write
 * @property {Problem} problem
 * @property {string} effect
 * @property {() => Promise<unknown>} anyway
 */

/** Whether a write erases a concurrent one. @param {Api.Keyspace} k */
export const overwrites = (k) => k.conflict === 'lww' || (k.resolver_kind === 'builtin' && k.resolver_name === 'lww');

const outdated = 'The value that you changed is out of date.';
/** The refusals after which a basis is of no more use. @type {Record<string, string>} */
const spent = {
  stale_context: outdated,
  bad_context: outdated,
  idempotency_key_reused: 'An earlier attempt has been saved, but not what you have changed since.',
};

/**
 * @typedef {object} Page
 * @property {() => Look} shown
 * @property {() => Promise<Look | null>} reread reads the key again and shows it; null if that fails
 * @property {() => Promise<Api.Keyspace>} policy reads the keyspace again
 * @property {(question: Question | null) => void} ask
 */

/** Returns the function that sends a write. @param {Page} page */
export function writer({ shown, reread, policy, ask }) {
  /**
   * @param {Write} write
   * @param {{isWarned?: boolean, isRepeated?: boolean}} [options] isWarned: the page has said that the key has changed,
   *   and that both writes will be kept; isRepeated: the user has already chosen to replace a changed value
   */
  async function submit(write, { isWarned = false, isRepeated = false } = {}) {
    const problem = await attempt(write, write.seen.basis);
    if (!problem) return;
    if (isWarned && problem.status === 412) return sendBeside(write, problem);
    return refuse(write, problem, isRepeated);
  }

  /** Sends a write as concurrent with those that it has not seen. @param {Write} write @param {Problem} problem */
  async function sendBeside(write, problem) {
    if (overwrites(await policy())) return refuse(write, problem);
    return sendUnconditionally(write, write.seen.basis);
  }

  /** @param {Write} write @param {Basis} basis */
  async function sendUnconditionally(write, basis) {
    const problem = await attempt(write, { ...basis, etag: undefined });
    if (problem) await refuse(write, problem);
  }

  /** Returns the refusal, if it is one that the user can overrule. @param {Write} write @param {Basis} basis */
  async function attempt(write, basis) {
    let response;
    try {
      response = await write.send(basis);
    } catch (e) {
      if (!(e instanceof Problem)) throw e;
      const isUndecided = e.status === 503 && basis.etag !== undefined;
      if (e.status === 412 || isUndecided || e.code in spent) return e;
      if (e.maybeStored) ask(null); // its "Not saved" no longer holds
      throw e;
    }
    write.stored?.();
    const look = await reread();
    ask(null);
    const warning = warningOf(response);
    say([resultOf(write.verb, look), warning].filter(Boolean).join(' '), !!warning);
    return null;
  }

  /** @param {Write} write @param {Problem} problem @returns {Promise<void>} */
  async function refuse(write, problem, isRepeated = false) {
    const [keyspace] = await Promise.all([policy(), reread()]);
    const offer = (/** @type {string} */ effect, /** @type {Question['anyway']} */ anyway) =>
      ask({ write, problem, effect, anyway });
    const kept = write.keepsAttributes
      ? '. The current time to live and metadata stay, unless you have edited them'
      : '';
    if (problem.code in spent || (overwrites(keyspace) && problem.status === 412 && !isRepeated)) {
      offer(`replaces the current value, and undoes any changes of others${kept}`, () => {
        write.seen.basis = basisOf(shown().reader);
        return submit(write, { isRepeated: true });
      });
    } else if (overwrites(keyspace)) {
      // With the latest context, the write wins whatever the clocks say.
      offer(`replaces whatever the key holds, also writes that this page does not show${kept}`, () =>
        sendUnconditionally(write, {
          ...write.seen.basis,
          context: shown().reader.context || write.seen.basis.context,
          overwrites: keyspace.conflict === 'lww',
        }),
      );
    } else {
      const others = keyspace.conflict === 'resolver' ? 'are merged with it' : 'stay as siblings';
      offer(`replaces only the versions that you saw. Other writes ${others}`, () => sendBeside(write, problem));
    }
  }

  return submit;
}

/** Says what clients get after a write. @param {Write['verb']} verb @param {Look | null} look */
function resultOf(verb, look) {
  const { status, merged } = look?.reader ?? {};
  if (verb === 'Delete') {
    if (status === 404) return 'Deleted.';
    return status ? 'The key still has a value, from a write that you had not seen.' : 'The delete is stored.';
  }
  if (status === 404) return 'Saved, but the value has expired or been deleted since.';
  if (status === 300) return 'Saved. A concurrent write is kept as a sibling.';
  return merged ? 'Saved, and merged with a concurrent write.' : 'Saved.';
}

/** Explains the marks of a stored write, if it has any. @param {Response} response */
function warningOf({ headers }) {
  if (headers.has('X-Dynamo-Deferred'))
    return 'Reads may leave out this write until unreachable nodes return. Do not repeat it.';
  const reason = headers.get('X-Dynamo-Inexact');
  if (reason === 'reused-context')
    return 'Another write had the same context (reused-context), so a change may count twice: read the key again, and check it.';
  // "resolved" only confirms that the user has merged the siblings.
  return reason && reason !== 'resolved' ? `The write is inexact (${reason}): check the value.` : '';
}

/** @param {Question} question @param {(() => void) | null} cancel null if the editor has that button */
export function questionPanel({ write: { verb }, problem, effect, anyway }, cancel) {
  const done = verb === 'Save' ? 'saved' : 'deleted';
  const why =
    problem.status === 412
      ? 'The key has changed since you saw it.'
      : (spent[problem.code] ??
        `The node could not check whether the key has changed. ${problem.message.replace(/\.?$/, '.')}`);
  return panel(
    problem.maybeStored ? `Possibly not ${done}` : `Not ${done}`,
    h('p.note.bad', { role: 'alert' }, why, problem.maybeStored && ' Your change may still be applied.'),
    h('p.soft', `“${verb} anyway” ${effect}.`),
    h('p.row', button(`${verb} anyway`, act(anyway), { class: 'danger' }), cancel && button('Cancel', cancel)),
  );
}
