// A browser can freeze a hidden page. That still runs some listeners, such as those of a BroadcastChannel. It could
// begin a transaction or get a lock there, but not end it, and all other tabs would wait.

/** Is set while the page is frozen. */
let resumed: Promise<void> | undefined;

/** With `capture`, a listener runs before those of the application. */
const FIRST = { capture: true };

function markFrozen(): void {
  resumed ??= new Promise((resolve) => {
    const resume = () => {
      resumed = undefined;
      resolve();
    };
    globalThis.addEventListener('resume', resume, { ...FIRST, once: true });
  });
}

/** Must be called before the page can freeze. Further calls have no effect. */
export function trackFreezes(): void {
  globalThis.addEventListener?.('freeze', markFrozen, FIRST);
}

/** Calls `run` at once, or in a frozen page when that resumes. */
export async function whenAwake<T>(run: () => T | Promise<T>): Promise<T> {
  while (resumed) await resumed;
  return run();
}

/** Calls `listener` if the page freezes before the signal is aborted. */
export function onFreeze(listener: () => void, signal: AbortSignal): void {
  globalThis.addEventListener?.('freeze', listener, { ...FIRST, signal });
}
