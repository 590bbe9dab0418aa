import { type Body, encodeOperation, type Key, percentEncode, toBase64, toText, withQuery } from './encoding.js';
import { BatchError, DynamoError } from './errors.js';
import { isExactContext, type OperationKeys, randomKey } from './idempotency.js';
import type { CallOptions } from './options.js';
import { FETCH_MAY_RESEND, type Transport } from './transport.js';
import { type Metadata, Value, type WireValue, type WriteResult } from './value.js';

interface BatchWrite {
  key: Key;
  context?: string;
  /** Lets you repeat the item in a later batch if its outcome is unknown. */
  idempotencyKey?: string;
}

interface BatchAttributes {
  contentType?: string;
  ttlSeconds?: number;
  meta?: Metadata;
}

/** One request of a batch. The fields have the same meaning as for the method that `op` names. */
export type BatchItem =
  | { op: 'get'; key: Key }
  | ({ op: 'put'; value: Body } & BatchWrite & BatchAttributes)
  | ({ op: 'apply'; operation: Body | object } & BatchWrite & BatchAttributes)
  | ({ op: 'delete' } & BatchWrite);

/** The outcome of one item. A get has `value`, also for a missing key. A failed item has only `error`. */
export interface BatchResult extends WriteResult {
  error?: DynamoError;
}

type WireResult = WireValue & {
  status: number;
  code?: string;
  detail?: string;
  maybe_stored?: boolean;
  replayed?: boolean;
};

const VALUE_FIELDS = ['context', 'idempotencyKey', 'contentType', 'ttlSeconds', 'meta'];
const FIELDS = new Map([
  ['get', []],
  ['put', ['value', ...VALUE_FIELDS]],
  ['apply', ['operation', ...VALUE_FIELDS]],
  ['delete', ['context', 'idempotencyKey']],
]);

/** Rejects unknown fields, because a write would otherwise ignore a condition such as `ifMatch`. */
function checkItem(item: BatchItem): void {
  const known = FIELDS.get(item.op);
  if (!known) throw new TypeError(`the op of a batch item must be get, put, apply or delete, not ${item.op}`);
  for (const [name, value] of Object.entries(item)) {
    if (value != null && name !== 'op' && name !== 'key' && !known.includes(name)) {
      throw new TypeError(`a batch item with op ${item.op} cannot have ${name}`);
    }
  }
}

/** Returns a key that makes it harmless if a browser resends the batch. Keys slow a batch down. */
function keyAgainstResend(item: BatchItem, nextOperationKey: () => string): string | undefined {
  if (!FETCH_MAY_RESEND || item.op === 'get') return undefined;
  if (item.op === 'apply') return nextOperationKey();
  return item.context && isExactContext(item.context) ? undefined : randomKey();
}

function encodeItem(item: BatchItem, nextOperationKey: () => string): string {
  checkItem(item);
  const { context, idempotencyKey, contentType, ttlSeconds, meta } = item as BatchWrite & BatchAttributes;
  const line = {
    op: item.op === 'apply' ? 'update' : item.op,
    ...(typeof item.key === 'string' ? { key: item.key } : { key_base64: toBase64(item.key) }),
    ...(item.op === 'put' && { value_base64: toBase64(item.value) }),
    ...(item.op === 'apply' && { value_base64: toBase64(encodeOperation(item.operation)) }),
    content_type: contentType ?? (item.op === 'apply' ? 'application/json' : undefined),
    context: context ?? undefined,
    idempotency_key: idempotencyKey || keyAgainstResend(item, nextOperationKey),
    ttl: ttlSeconds == null ? undefined : `${ttlSeconds}s`,
    meta: meta ?? undefined,
  };
  return `${JSON.stringify(line)}\n`;
}

/** In a browser, these refusals may be the answer to a hidden second attempt, after the first was stored. */
function allowingForResend(error: DynamoError): DynamoError {
  const { code, detail, status } = error;
  const inconclusive = FETCH_MAY_RESEND && (status >= 500 || code === 'stale_context');
  return inconclusive ? new DynamoError(code, detail, status, true) : error;
}

function decodeItem(wire: WireResult, isWrite: boolean): BatchResult {
  const { status, code = 'bad_response', detail = '' } = wire;
  if (!Number.isInteger(status) || status < 200) throw new Error('a result has no status');
  if (status > 300 && (isWrite || code !== 'not_found')) {
    const error = new DynamoError(code, detail, status, wire.maybe_stored);
    return { error: isWrite ? allowingForResend(error) : error };
  }
  const value = new Value(wire);
  const { context, inexact, expires, etag } = value;
  return { context, inexact, expires, etag, replayed: wire.replayed ?? false, value: isWrite ? undefined : value };
}

function decodeResults(body: Uint8Array, writes: boolean[]): BatchResult[] {
  try {
    const lines = toText(body).trimEnd().split('\n');
    if (lines.length !== writes.length) throw new Error(`${lines.length} results for ${writes.length} items`);
    return lines.map((line, i) => decodeItem(JSON.parse(line), writes[i] === true));
  } catch (error) {
    const detail = `invalid response to a batch: ${(error as Error).message}`;
    throw new DynamoError('bad_response', detail, 200, writes.includes(true));
  }
}

export function batch(
  transport: Transport,
  operationKeys: OperationKeys,
  keyspace: string,
  items: Iterable<BatchItem>,
  { r, w, signal }: CallOptions,
): Promise<BatchResult[]> {
  return operationKeys.use(async (nextOperationKey) => {
    const list = [...items];
    if (list.length === 0) return [];
    const writes = list.map((item) => item.op !== 'get');
    const body = list.map((item) => encodeItem(item, nextOperationKey)).join('');
    const target = withQuery(`/v1/kv/${percentEncode(keyspace)}`, { r, w });
    const headers = { 'content-type': 'application/x-ndjson' };
    let results: BatchResult[];
    try {
      const reply = await transport.call('POST', target, { headers, body, readOnly: !writes.includes(true), signal });
      results = decodeResults(reply, writes);
    } catch (thrown) {
      if (!(thrown instanceof DynamoError)) throw thrown;
      const error = writes.includes(true) ? allowingForResend(thrown) : thrown;
      const failedRead = new DynamoError(error.code, error.detail, error.status);
      throw new BatchError(
        error,
        writes.map((isWrite) => ({ error: isWrite ? error : failedRead })),
      );
    }
    const failed = results.findIndex((result) => result.error);
    if (failed < 0) return results;
    const maybeStored = results.some(({ error }, i) => writes[i] && (!error || error.maybeStored));
    const detail = `item ${failed}: ${results[failed]?.error?.message}`;
    throw new BatchError(new DynamoError('batch_failed', detail, 200, maybeStored), results);
  });
}
