// The parts of Node.js through which the client sees the sockets of fetch.

interface TcpHandle {
  close(done: () => void): void;
  reset?(done: () => void): void;
}

export interface Socket {
  connecting?: boolean;
  secureConnecting?: boolean;
  destroyed?: boolean;
  writable?: boolean;
  encrypted?: boolean;
  remotePort?: number;
  alpnProtocol?: string | false;
  _handle?: { fd?: number; _parent?: TcpHandle };
  cork(): void;
  destroy(error: Error): void;
  resetAndDestroy?(): void;
  once(event: 'close', listener: () => void): void;
  prependOnceListener(event: 'close', listener: () => void): void;
}

export interface Message {
  socket?: Socket;
  connectParams?: { host: string };
  request?: { method: string; origin: string };
  error?: unknown;
}

type Listener = (message: Message) => void;

interface NodeModules {
  'node:diagnostics_channel': { subscribe(channel: string, listener: Listener): void };
  'node:fs': { readSync(fd: number, buffer: Uint8Array): number };
}

export interface NodeProcess {
  versions?: { undici?: string };
  getBuiltinModule?<Name extends keyof NodeModules>(name: Name): NodeModules[Name];
  _getActiveHandles?(): Socket[];
}

export const runtime = (globalThis as { process?: NodeProcess }).process;
/**
 * Undefined in other runtimes, whose bundlers an import would break, and before Node.js 20.16. There the client cannot
 * tell whether a request was sent, so a write that times out is undecided, even if it never left the machine.
 */
export const channels = runtime?.versions?.undici ? runtime.getBuiltinModule?.('node:diagnostics_channel') : undefined;
