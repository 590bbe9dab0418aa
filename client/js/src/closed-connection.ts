// Keeps a write in Node.js off a connection that the server has closed. It would be undecided there.
import { channels, runtime, type Socket } from './node-runtime.js';

/**
 * A node that is stopping answers with "Connection: close", and keeps idle connections for another second. So one that
 * was opened or got a request within this time is still open.
 */
const SURELY_OPEN_MS = 250;

/**
 * Asks the kernel whether the server has closed an idle connection, as client/conn_unix.go does. fetch learns that only
 * from the event loop, which is late in a busy process. The read can take a byte, but an open connection has none.
 */
function isClosedByServer({ _handle }: Socket): boolean {
  const fd = _handle?.fd ?? -1;
  const fs = runtime?.getBuiltinModule?.('node:fs');
  if (!fs || fd < 0) return false; // sockets have no descriptor in Windows
  try {
    fs.readSync(fd, new Uint8Array(1));
    return true;
  } catch (error) {
    return (error as { code?: string }).code === 'ECONNRESET';
  }
}

/** The cause of a fetch that has chosen a closed connection, and has sent nothing on it. */
export class ClosedConnection extends Error {}

/** Ends each write for which fetch has chosen a closed connection, if it was created while `isOwnRequest` was true. */
export function observeWrites(isOwnRequest: () => boolean): void {
  const startedAt = new WeakMap<object, number>();
  /** When a connection has last got a request, or else has opened. */
  const usedAt = new WeakMap<Socket, number>();
  channels?.subscribe('undici:request:create', ({ request }) => {
    if (request && request.method !== 'GET' && isOwnRequest()) startedAt.set(request, performance.now());
  });
  channels?.subscribe('undici:client:connected', ({ socket }) => {
    if (socket) usedAt.set(socket, performance.now());
  });
  // This message precedes the first byte.
  channels?.subscribe('undici:client:sendHeaders', ({ request, socket }) => {
    if (!request || !socket || socket.alpnProtocol === 'h2') return;
    const [started, used = -Infinity, now] = [startedAt.get(request), usedAt.get(socket), performance.now()];
    usedAt.set(socket, now);
    // A new connection may be as old as its request. With TLS, it has session tickets to read.
    if (started === undefined || (used > started && socket.encrypted)) return;
    const mayBeClosed = now - Math.min(started, used) >= SURELY_OPEN_MS;
    if (!mayBeClosed || !isClosedByServer(socket)) return;
    // fetch is about to stop the idle timer, but not that of a destroyed socket, which would then throw an exception.
    socket.cork(); // so that no byte leaves
    Promise.resolve().then(() => socket.destroy(new ClosedConnection()));
  });
}
