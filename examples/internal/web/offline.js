// A service worker that keeps the files of the page, so that it also loads without a network.
// It lets all other requests pass: an answer from a cache must never be taken for that of a node.
/// <reference lib="webworker" />

const FILES = ['/', '/bundle.js', '/config.json', '/style.css'];
const worker = /** @type {ServiceWorkerGlobalScope} */ (/** @type {unknown} */ (self));

worker.addEventListener('install', (event) => {
  event.waitUntil(caches.open('page').then((cache) => cache.addAll(FILES)));
});

worker.addEventListener('fetch', (event) => {
  const { origin, pathname } = new URL(event.request.url);
  if (origin === location.origin && FILES.includes(pathname)) event.respondWith(fetchOrCached(pathname));
});

/** @param {string} path */
async function fetchOrCached(path) {
  const cache = await caches.open('page');
  try {
    const response = await fetch(path);
    if (response.ok) await cache.put(path, response.clone());
    return response;
  } catch {
    return (await cache.match(path)) ?? Response.error();
  }
}
