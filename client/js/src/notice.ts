// The option `onNotice`. The clients for Go and Python report the same notices.
import { type Key, percentDecode } from './encoding.js';
import { DynamoError } from './errors.js';

/** Something that a client does by itself. Fields that do not apply are missing. */
export interface Notice {
  /**
   * - "retry": a call sends a request again, or reads its key again to repeat a write.
   * - "endpoint_avoided": an endpoint has failed or is slow, so that new calls prefer the others.
   * - "endpoint_restored": an avoided endpoint has served a call again.
   * - "condition_dropped": an update or a replacement writes without its condition.
   *
   * Later releases may add kinds.
   */
  kind: 'retry' | 'endpoint_avoided' | 'endpoint_restored' | 'condition_dropped';
  keyspace?: string;
  /** A batch, a scan and a watch have none. It can be a secret, such as a session ID. */
  key?: Key;
  /** The URL of the endpoint that is avoided or restored, or that had the attempt before a retry. */
  endpoint?: string;
  /** Gets the retry. */
  nextEndpoint?: string;
  /** Is missing only for "endpoint_restored". */
  cause?: Error;
}

/** Reports a notice, and never throws. */
export type Notify = (notice: Notice) => void;

/** Wraps the application's callback, so that its faults change no call. */
export function guarded(onNotice?: (notice: Notice) => unknown): Notify {
  // An async function runs the callback at once, and turns a throw and a rejected result into one rejection.
  const call = async (notice: Notice) => onNotice?.(notice);
  return (notice) => void call(notice).catch(() => {});
}

/** The cause of a notice about an attempt that has not failed yet. */
export const noResponseYet = (endpoint: string) => new DynamoError('unreachable', `${endpoint}: no response yet`);

/** Returns the keyspace and the key of a request, as far as it has them. */
function subjectOf(target: string): Pick<Notice, 'keyspace' | 'key'> {
  const [, keyspace, key] = /^\/v1\/(?:kv|watch)\/([^/?]+)(?:\/\?key=([^&]*))?/.exec(target) ?? [];
  return { ...(keyspace && { keyspace: decodeURIComponent(keyspace) }), ...(key && { key: percentDecode(key) }) };
}

/** Follows the attempts of one request, batch part or watch, and reports each but the first as a retry. */
export class AttemptLog {
  /** That of the latest attempt to start or to fail. */
  #endpoint?: string;
  #failure?: Error;

  constructor(readonly notify: Notify) {}

  started(nextEndpoint: string, target: string): void {
    const endpoint = this.#endpoint;
    const failure = this.#failure;
    this.#endpoint = nextEndpoint;
    this.#failure = undefined;
    if (!endpoint) return;
    const cause = failure ?? noResponseYet(endpoint);
    this.notify({ kind: 'retry', ...subjectOf(target), endpoint, nextEndpoint, cause });
  }

  /** Records the failure of an attempt, or of an item in the response to the latest one. */
  failed(error: Error, endpoint = this.#endpoint): void {
    this.#endpoint = endpoint;
    this.#failure = error;
  }
}
