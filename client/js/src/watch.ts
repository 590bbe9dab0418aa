import { type Key, percentEncode, withQuery } from './encoding.js';
import { DynamoError } from './errors.js';
import { Attempt, backoff, isTransient, type Transport } from './transport.js';
import { decodeKey, Value } from './value.js';

/** A stream counts as broken after three missed heartbeats. */
const IDLE_TIMEOUT_MS = 45000;

export interface WatchOptions {
  prefix?: Key;
  /** The cursor of an earlier event with the same keyspace and prefix, to resume after it. */
  since?: string;
  /** Reports all existing keys first, unless `since` is set, and again after each reset. */
  snapshot?: boolean;
  /** Adds the value and its context to each change. */
  values?: boolean;
  signal?: AbortSignal;
  /** Called with each error after which the watch reconnects. */
  onRetry?: (error: DynamoError) => void;
}

/**
 * "ready" ends the snapshot, if any. "progress" only advances the cursor. After "reset", discard
 * the state from all earlier events; a new snapshot follows. A "change" may be repeated.
 */
export type WatchEvent =
  | { type: 'ready' | 'progress' | 'reset'; cursor?: string }
  | { type: 'change'; cursor?: string; key: Key; deleted: boolean; etag: string; value?: Value };

/** Yields the fields of the server-sent events of one connection, and throws when it ends. */
async function* readEvents(attempt: Attempt, timeoutMs: number): AsyncGenerator<Map<string, string>> {
  const response = await attempt.wait(attempt.open(), timeoutMs);
  if (!response.ok || !response.body || !response.headers.get('content-type')?.startsWith('text/event-stream')) {
    await attempt.wait(attempt.read(response), timeoutMs);
    throw new DynamoError('bad_response', `${attempt.endpoint} did not send an event stream`, response.status);
  }
  const reader = response.body.getReader();
  const decoder = new TextDecoder();
  let fields = new Map<string, string>();
  let partialLine = '';
  for (;;) {
    const { done, value } = await attempt.wait(reader.read(), IDLE_TIMEOUT_MS);
    if (done) throw new DynamoError('unreachable', `${attempt.endpoint}: the stream ended`);
    const lines = decoder.decode(value, { stream: true }).split('\n');
    lines[0] = partialLine + lines[0];
    partialLine = lines.pop() ?? '';
    for (const line of lines) {
      const colon = line.indexOf(':');
      if (colon > 0) fields.set(line.slice(0, colon), line.slice(colon + 1).trim());
      if (line.trim() === '') {
        yield fields;
        fields = new Map();
      }
    }
  }
}

export async function* watch(
  transport: Transport,
  keyspace: string,
  options: WatchOptions,
): AsyncGenerator<WatchEvent> {
  const { prefix, snapshot, values, signal } = options;
  const headers = transport.headers({ accept: 'text/event-stream' });
  const connectDeadline = performance.now() + transport.retryTimeoutMs;
  let cursor = options.since || undefined;
  let connected = false;
  let ready = false;
  for (let pass = 0; ; pass++) {
    for (const endpoint of transport.order()) {
      signal?.throwIfAborted();
      const target = withQuery(`/v1/watch/${percentEncode(keyspace)}`, { prefix, snapshot, values, since: cursor });
      const attempt = new Attempt(endpoint, { method: 'GET', target, headers, idempotent: true, signal });
      let sawChange = false;
      try {
        for await (const fields of readEvents(attempt, transport.timeoutMs)) {
          const type = fields.get('event');
          const data = JSON.parse(fields.get('data') ?? '{}');
          connected = true;
          cursor = fields.get('id') || cursor;
          if (type === 'reset') throw new DynamoError('watch_reset', data.reason);
          if (type === 'change') {
            sawChange = true;
            const value = values ? new Value({ ...data, siblings: data.sibling_values }) : undefined;
            yield { type, cursor, key: decodeKey(data), deleted: data.deleted, etag: data.etag, value };
          } else if (type === 'ready' || type === 'progress') {
            yield { type: ready ? 'progress' : type, cursor };
            ready ||= type === 'ready';
          }
        }
      } catch (error) {
        signal?.throwIfAborted();
        if (!(error instanceof DynamoError)) throw error;
        const reset = error.code === 'watch_reset';
        const reconnect = reset ? snapshot : isTransient(error) || error.code === 'internal';
        if (!reconnect) throw error;
        if (!connected && pass > 0 && performance.now() > connectDeadline) throw error;
        options.onRetry?.(error);
        // A new snapshot would not report the deletion of a key that an interrupted one has listed.
        if (reset || (sawChange && !cursor)) {
          cursor = undefined;
          ready = false;
          yield { type: 'reset' };
        }
      } finally {
        attempt.close();
      }
    }
    await backoff(pass);
  }
}
