// In Node.js, fetch costs more than all the rest of a small call. So calls that begin in the same turn of the event
// loop share one request. client/coalesce.go has the design. Here no call waits for a timer, and a write that its caller
// can abort goes alone, because a signal does not tell its deadline.
import { concat } from './encoding.js';
import { abortableFetch, SocketFinder, unsent } from './fetch.js';
import { type Answer, encodeCall, FrameParser } from './frames.js';
import { isLongPoll, isWrite, keyspaceOf, type Request } from './request.js';
import { Scope, type Signal } from './scope.js';

const MEDIA_CALLS = 'application/vnd.dynamo.calls';
/** The number of calls in progress from which a lane coalesces. */
const MIN_CALLS = 4;
/** With half of a node's limits, the client can work on one response while the node works on the next. */
const MAX_CALLS = 32;
const MAX_REQUEST_BYTES = 32 << 10;
const MAX_CALL_BYTES = 6 << 10;
/** The pause in the response to a request without calls. */
const CHECK_MS = 250;
/** The writes of a request start within this time or never. No attempt may time out earlier; see client/reset.go. */
const START_WINDOW_MS = 2 * CHECK_MS;
/** The pause after a setback doubles, unless the lane has worked for SETTLED_MS. */
const MIN_PAUSE_MS = 50;
const MAX_PAUSE_MS = 10000;
const SETTLED_MS = 1000;
const MAX_LANES = 256;
/** As in client/nodeclocks.go. */
const MAX_CLOCKS = 16;
const SLOWEST_CLOCK = 0.999;
const STALE_CLOCK_MS = 10000;

declare function setImmediate(callback: () => void): unknown;

interface SharedRequest {
  /** The calls that have no outcome yet. */
  waiting: Set<Call>;
  scope: Scope;
  finder: SocketFinder;
  /** The time from which the node starts none of the writes. */
  startBy: number;
}

/** An attempt that waits for a coalesced request, or is in one. */
interface Call {
  isWrite: boolean;
  bytes: Uint8Array;
  began: number;
  shared?: SharedRequest;
  /** Without an answer, the call is sent alone. */
  settle(answer?: Answer): void;
  fail(error: unknown): void;
}

/** Coalesces the calls to one endpoint that have the same keyspace and token, and are all reads or all writes. */
class Lane {
  #inProgress = 0;
  readonly #next = new Set<Call>();
  /** Undefined while calls go alone. A check may then begin at `#checkAt`. */
  #openSince?: number;
  #checkAt = 0;
  #pauseMs = 0;
  #lastResponse = 0;
  /** By node. */
  readonly #clocks = new Map<string, { name: string; ms: number; arrived: number }>();

  constructor(
    readonly url: string,
    readonly authorization: string | null,
  ) {}

  async send(request: Request, headers: Headers, signal: Signal, alone: () => Promise<Response>): Promise<Answer> {
    this.#inProgress++;
    try {
      const mayJoin = this.#inProgress >= MIN_CALLS && !signal.aborted && this.#isOpen();
      const bytes = mayJoin ? encodeCall(request.method, request.target, headers, request.body) : undefined;
      const answer = bytes && bytes.length <= MAX_CALL_BYTES ? await this.#join(request, bytes, signal) : undefined;
      return answer ?? (await alone());
    } finally {
      this.#inProgress--;
    }
  }

  #join(request: Request, bytes: Uint8Array, signal: Signal): Promise<Answer | undefined> {
    return new Promise((settle, fail) => {
      const call: Call = { isWrite: isWrite(request), bytes, began: performance.now(), settle, fail };
      if (this.#next.size === 0) setImmediate(() => this.#flush());
      this.#next.add(call);
      signal.addEventListener('abort', () => {
        if (this.#next.delete(call)) fail(unsent('aborted before it was sent'));
        if (!call.shared?.waiting.delete(call)) return;
        const { waiting, scope, finder, startBy } = call.shared;
        // The request may still be sent for the other calls, but too late for a write to start.
        const willNeverRun = finder.isConnecting && performance.now() >= startBy;
        if (waiting.size === 0) scope.close();
        fail(willNeverRun ? unsent((signal.reason as Error).message) : signal.reason);
      });
    });
  }

  #flush(): void {
    let calls: Call[] = [];
    let size = 0;
    for (const call of this.#next) {
      if (calls.length === MAX_CALLS || size + call.bytes.length > MAX_REQUEST_BYTES) {
        this.#run(calls);
        [calls, size] = [[], 0];
      }
      calls.push(call);
      size += call.bytes.length;
    }
    this.#next.clear();
    this.#run(calls);
  }

  /** Sends one request, and settles all its calls. It never rejects. */
  async #run(calls: Call[]): Promise<void> {
    const [first] = calls;
    if (!first || calls.length === 1) return first?.settle();
    const startBy = first.began + START_WINDOW_MS;
    const shared = { waiting: new Set(calls), scope: new Scope(), finder: new SocketFinder(this.url), startBy };
    for (const call of calls) call.shared = shared;
    try {
      const body = concat(calls.map(({ bytes }) => bytes));
      const response = await this.#open(body, shared.scope, startBy, shared.finder);
      if (hasFrames(response)) return await this.#readFrames(response, calls, shared);
      this.#close();
      const { status, ok, headers } = response;
      const content = await response.arrayBuffer();
      // After a refusal, nothing has run. Otherwise each write takes the response for its own.
      const hasRefused = (status >= 300 && status < 500) || (status === 503 && headers.has('x-dynamo-node'));
      if (ok) throw new Error(`a coalesced request has got HTTP ${status} from another server`);
      const answer = { status, ok, headers, body: null, arrayBuffer: async () => content };
      for (const call of shared.waiting) call.settle(call.isWrite && !hasRefused ? answer : undefined);
    } catch (error) {
      if (!shared.scope.aborted) this.#close();
      shared.scope.close();
      for (const call of shared.waiting) call.isWrite ? call.fail(error) : call.settle();
    } finally {
      shared.waiting.clear();
    }
  }

  async #readFrames(response: Response, calls: Call[], { waiting, scope }: SharedRequest): Promise<void> {
    const reader = (response.body as ReadableStream<Uint8Array>).getReader();
    const parser = new FrameParser();
    const unanswered = new Map(calls.entries());
    let handedBack = 0;
    while (unanswered.size > 0) {
      const { value } = await reader.read();
      if (!value) throw new Error('the response to a coalesced request is cut off');
      for (const { index, answer } of parser.add(value)) {
        const call = unanswered.get(index);
        if (!call) throw new Error('the response to a coalesced request has an unknown call');
        unanswered.delete(index);
        // A write has come too late, or to a node whose clock is unknown. A read has a large value, and runs twice.
        if (!answer && (call.isWrite || ++handedBack > calls.length / 4)) this.#close();
        if (waiting.delete(call)) call.settle(answer);
      }
      if (waiting.size === 0 && unanswered.size > 0) return scope.close(); // the others have been given up
    }
    // After the end of the body, fetch can use the connection again.
    const timer = setTimeout(() => scope.close(), CHECK_MS);
    const { done } = await reader.read().finally(() => clearTimeout(timer));
    if (!done) scope.close();
  }

  async #open(body: Uint8Array<ArrayBuffer>, scope: Scope, startBy: number, finder?: SocketFinder): Promise<Response> {
    // A proxy that compresses would hold back the frames.
    const headers = new Headers({ 'content-type': MEDIA_CALLS, 'accept-encoding': 'identity' });
    if (this.authorization) headers.set('authorization', this.authorization);
    const readings = [...this.#clocks.values()].map(
      ({ name, ms, arrived }) => `${name}=${Math.max(Math.floor(ms + (startBy - arrived) * SLOWEST_CLOCK), 0)}`,
    );
    if (readings.length > 0) headers.set('x-dynamo-start-by', readings.join(','));
    const init = { method: 'POST', headers, body, signal: scope.signal, redirect: 'manual' } as const;
    const response = await abortableFetch(this.url, init, finder);
    const [, name, ms] = /^(\w{1,32})=(\d{1,13})$/.exec(response.headers.get('x-dynamo-clock') ?? '') ?? [];
    if (name) {
      const node = response.headers.get('x-dynamo-node') ?? '';
      this.#lastResponse = performance.now();
      if (!this.#clocks.has(node) && this.#clocks.size === MAX_CLOCKS) this.#clocks.clear();
      this.#clocks.set(node, { name, ms: Number(ms), arrived: this.#lastResponse });
    }
    return response;
  }

  /** Starts a check if that is due. */
  #isOpen(): boolean {
    const now = performance.now();
    if (now - this.#lastResponse > STALE_CLOCK_MS) this.#openSince = undefined;
    if (this.#openSince === undefined && now >= this.#checkAt) this.#check();
    return this.#openSince !== undefined;
  }

  /**
   * Sends a request without calls. A first byte before the end of the node's pause shows that the node knows such
   * requests, that it is near enough for START_WINDOW_MS, and that no proxy buffers. It never rejects.
   */
  async #check(): Promise<void> {
    this.#checkAt = Infinity;
    const [scope, began] = [new Scope(), performance.now()];
    const timer = setTimeout(() => scope.close(), CHECK_MS);
    const first = await this.#open(new Uint8Array(), scope, began)
      .then(async (response) => {
        if (hasFrames(response)) return response.body?.getReader().read();
        // An abort would cost the connection, and a node that is stopping may close the next one under a write.
        await response.arrayBuffer();
        return undefined;
      })
      .catch(() => undefined);
    clearTimeout(timer);
    scope.close();
    this.#checkAt = 0;
    if (first?.value && performance.now() - began < CHECK_MS) this.#openSince = performance.now();
    else this.#pause();
  }

  /** Sends further calls alone, until a check has passed. */
  #close(): void {
    if (this.#openSince === undefined) return;
    if (performance.now() - this.#openSince >= SETTLED_MS) this.#pauseMs = 0;
    this.#openSince = undefined;
    this.#pause();
  }

  #pause(): void {
    this.#pauseMs = Math.min(Math.max(2 * this.#pauseMs, MIN_PAUSE_MS), MAX_PAUSE_MS);
    this.#checkAt = performance.now() + this.#pauseMs;
  }
}

const hasFrames = ({ status, headers }: Response) => status === 200 && headers.get('content-type') === MEDIA_CALLS;

/** Has the lanes of one client. */
export class Coalescer {
  readonly #lanes = new Map<string, Lane>();
  #checkedFetch?: typeof fetch;
  #isOwnFetch = false;

  /** `shortestTimeoutMs` is the least time after which the client gives up an attempt. */
  constructor(readonly shortestTimeoutMs: number) {}

  /** A program that has replaced fetch, as Next.js, a tracer or a test does, expects to see each call. */
  #hasFetchOfNode(): boolean {
    if (this.#checkedFetch !== fetch) {
      this.#checkedFetch = fetch;
      this.#isOwnFetch = /internal\/deps\/undici|lazyUndici/.test(String(fetch));
    }
    return this.#isOwnFetch;
  }

  /** Returns undefined for a request that always goes alone. A node would hand back those with wait or return. */
  laneFor(endpoint: string, request: Request): Lane | undefined {
    const { target, body, keepalive, signal } = request;
    const isSmall = /^\/v1\/kv\/[^/?]+\//.test(target) && (body?.length ?? 0) < MAX_CALL_BYTES;
    const mayEndEarly = isWrite(request) && (signal !== undefined || this.shortestTimeoutMs < 2 * START_WINDOW_MS);
    const isSuitable = isSmall && !mayEndEarly && !keepalive && !isLongPoll(request) && !/[?&]return=/.test(target);
    if (!isSuitable || !this.#hasFetchOfNode()) return undefined;
    const url = `${endpoint}/v1/kv/${keyspaceOf(request)}`;
    const authorization = request.headers.get('authorization');
    const key = `${isWrite(request)} ${url} ${authorization}`;
    let lane = this.#lanes.get(key);
    if (!lane) {
      if (this.#lanes.size === MAX_LANES) this.#lanes.clear(); // a new token leaves the old lanes unused
      lane = new Lane(url, authorization);
      this.#lanes.set(key, lane);
    }
    return lane;
  }
}
