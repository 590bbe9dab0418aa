// How the tabs of an origin share the browser's connections. A page without TLS has no Web Locks, and neither has one
// whose storage is blocked, such as a sandboxed frame. Such a page coordinates only its own calls.
import { Scope } from './scope.js';

/** A frozen tab keeps its locks. So a tab that has waited this long takes the lock away. */
const MAX_TURN_WAIT_MS = 10000;

/** The end of this page's last turn under each name. */
const lastTurns = new Map<string, Promise<unknown>>();
let watchesOfPage = 0;

/** Other runtimes have no connection limit, and no tabs. */
const inBrowser = () => 'document' in globalThis || 'WorkerGlobalScope' in globalThis;

export function browserLocks(): LockManager | undefined {
  return inBrowser() ? globalThis.navigator?.locks : undefined;
}

/**
 * Runs `run` after the earlier calls of the origin that have the same name. Turns overlap if another tab takes too
 * long, so they can only save requests and connections. An abort ends the wait. Outside a browser, nothing waits.
 */
export async function inTurn<T>(name: string, run: () => Promise<T>, signal?: AbortSignal): Promise<T> {
  if (!inBrowser()) return run();
  // A page asks for the lock once at a time. Otherwise a frozen one would get it again and again, and a long queue
  // within a page would count as a frozen tab.
  const previous = lastTurns.get(name);
  const result = unlessAborted(previous, signal).then(() => withLock(name, run, signal));
  const end: Promise<unknown> = Promise.allSettled([previous, result]).then(
    () => lastTurns.get(name) === end && lastTurns.delete(name),
  );
  lastTurns.set(name, end);
  return result;
}

function unlessAborted(wait: Promise<unknown> | undefined, signal?: AbortSignal): Promise<unknown> {
  const scope = new Scope(signal);
  const aborted = new Promise((resolve) => scope.signal.addEventListener('abort', resolve));
  return Promise.race([scope.signal.aborted || wait, aborted]).finally(() => scope.close());
}

async function withLock<T>(name: string, run: () => Promise<T>, signal?: AbortSignal): Promise<T> {
  signal?.throwIfAborted();
  const wait = new Scope(signal);
  const timer = setTimeout(() => wait.close(), MAX_TURN_WAIT_MS);
  let result: Promise<T> | undefined;
  const start = () => {
    clearTimeout(timer);
    result ??= run();
    return result;
  };
  // A request also fails if its lock is taken away, or with the error of `run`, which is in `result`.
  const request = async (options: LockOptions) => browserLocks()?.request(name, options, start);
  await request({ signal: wait.signal }).catch(() => {});
  clearTimeout(timer);
  const isOverdue = wait.signal.aborted;
  wait.close();
  if (result) return result;
  signal?.throwIfAborted();
  if (isOverdue) await request({ steal: true }).catch(() => {});
  return start();
}

/** Takes one of the origin's `count` watches until the signal is aborted. It returns false if all are taken. */
export async function holdWatchLock(count: number, signal: AbortSignal): Promise<boolean> {
  if (!inBrowser()) return count > 0;
  const aborted = new Promise((resolve) => signal.addEventListener('abort', resolve, { once: true }));
  const locks = browserLocks();
  const held = locks && (await holdOneOf(locks, count, aborted).catch(() => undefined));
  if (held !== undefined) return held;
  if (watchesOfPage >= count) return false;
  watchesOfPage++;
  aborted.then(() => watchesOfPage--);
  return true;
}

async function holdOneOf(locks: LockManager, count: number, until: Promise<unknown>): Promise<boolean> {
  for (let i = 0; i < count; i++) {
    const held = await new Promise<boolean>((resolve, reject) => {
      const hold = (lock: Lock | null) => {
        resolve(lock !== null);
        return lock && until;
      };
      locks.request(`dynamo-watch-${i}`, { ifAvailable: true }, hold).catch(reject);
    });
    if (held) return true;
  }
  return false;
}
