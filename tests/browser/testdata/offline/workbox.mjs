// A service worker that caches every GET of other origins, with the strategy in the query of its URL.
import { clientsClaim } from 'workbox-core';
import { registerRoute } from 'workbox-routing';
import { CacheFirst, NetworkFirst } from 'workbox-strategies';

clientsClaim();
registerRoute(({ sameOrigin }) => !sameOrigin, new { CacheFirst, NetworkFirst }[location.search.slice(1)]());
