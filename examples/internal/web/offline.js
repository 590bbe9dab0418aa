// A service worker that keeps the files of the page, so that it also loads without a network.
// It lets all other requests pass: an answer from a cache must never be taken for that of a node.
/// <reference lib="webworker" />

const FILES = ['/', '/bundle.js', '/config.json', '/style.css'];
/** How long a request waits for the server before it gets the stored copy. */
const PATIENCE_MS = 2000;
/** After that, the other files of the page do not wait again for this long. */
const SLOW_PERIOD_MS = 10000;
const DOWNLOAD_TIMEOUT_MS = 120000;
const worker = /** @type {ServiceWorkerGlobalScope} */ (/** @type {unknown} */ (self));
let slowUntil = 0;

worker.addEventListener('install', (event) => {
  event.waitUntil(caches.open('page').then((cache) => cache.addAll(FILES)));
});

worker.addEventListener('fetch', (event) => {
  const { origin, pathname } = new URL(event.request.url);
  if (origin !== location.origin || !FILES.includes(pathname)) return;
  const fresh = download(pathname);
  event.waitUntil(fresh); // a late response still serves the next reload
  event.respondWith(freshOrStored(pathname, fresh));
});

/** @param {string} path */
async function download(path) {
  try {
    const response = await fetch(path, { signal: AbortSignal.timeout(DOWNLOAD_TIMEOUT_MS) });
    if (response.ok) await (await caches.open('page')).put(path, response.clone());
    return response;
  } catch {
    return Response.error();
  }
}

/** @param {string} path @param {Promise<Response>} fresh */
async function freshOrStored(path, fresh) {
  const stored = await caches.match(path);
  if (!stored) return fresh;
  if (Date.now() < slowUntil) return stored;
  /** @type {Response | undefined} */
  const response = await Promise.race([fresh, new Promise((resolve) => setTimeout(resolve, PATIENCE_MS))]);
  if (!response) slowUntil = Date.now() + SLOW_PERIOD_MS;
  return response?.ok ? response : stored;
}
