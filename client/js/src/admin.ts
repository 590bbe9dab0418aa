import { checkOptions } from './check-options.js';
import type {
  KeyspaceInfo,
  KeyspaceOptions,
  ResolverCheck,
  ResolverRelease,
  ResolverSource,
  ResolverStatus,
  ResolverUpload,
  ResolverVersion,
  ShadowStart,
  ShadowStatus,
  Trash,
  TryResult,
} from './documents.js';
import { type Body, fromBase64, percentEncode, type Query, toBase64, toJSON, toText, withQuery } from './encoding.js';
import { DynamoError } from './errors.js';
import type { Abortable } from './options.js';
import type { Call } from './request.js';
import { sleep } from './sleep.js';
import type { Transport } from './transport.js';
import { type CheckMode, encodeUpload, type Upload } from './upload.js';

/** How long a call waits for nodes to compile a module. */
const MAX_COMPILE_WAIT_MS = 5 * 60_000;
/** The pause is short, because the node has already waited for as long as one request may. */
const COMPILE_PAUSE_MS = 200;

/** An input of `tryResolver`. A `Sibling` of a read can be passed as it is. */
export interface TrySibling {
  bytes?: Body;
  contentType?: string;
  time?: Date;
  deleted?: boolean;
}

export interface CandidateOptions extends Abortable {
  /** The SHA-256 of an upload. */
  candidate?: string;
}

export interface TryOptions extends CandidateOptions {
  /** The key that the resolver gets. */
  key?: string;
  /** The common ancestor of the siblings. Mark it as deleted if the key had no value. */
  ancestor?: TrySibling;
}

export interface TrashOptions extends Abortable {
  /** Selects a keyspace in the trash. */
  generation?: number;
}

interface UndeleteOptions extends TrashOptions {
  /** Restores the keyspace although nodes are down, and so perhaps without some of its data. */
  acceptDataLoss?: boolean;
}

interface SourceOptions extends Abortable {
  /** By default, the active version. */
  version?: number;
}

interface PromoteOptions extends CandidateOptions {
  /** The mode of the law check. */
  check?: CheckMode;
}

/**
 * The calls of a `Client` for keyspaces and resolvers. A change is not sent again if it may have taken
 * effect; its error then has `maybeStored`.
 */
export class AdminCalls {
  readonly #transport: Transport;

  protected constructor(transport: Transport) {
    this.#transport = transport;
  }

  /** Returns the keyspaces that the token may use, sorted by name. */
  async keyspaces(options: Abortable = {}): Promise<KeyspaceInfo[]> {
    const { signal } = checkOptions('keyspaces', options);
    return (await this.#json<{ keyspaces: KeyspaceInfo[] }>('GET', '/v1/keyspaces', { signal })).keyspaces;
  }

  /** Returns the options of a keyspace, or fails with keyspace_unknown. */
  async keyspace(name: string, options: Abortable = {}): Promise<KeyspaceInfo> {
    const { signal } = checkOptions('keyspace', options);
    return this.#json('GET', target(name), { signal });
  }

  /** Creates a keyspace, or changes the given options of an existing one. */
  async putKeyspace(name: string, options: KeyspaceOptions & Abortable = {}): Promise<KeyspaceInfo> {
    return this.#putKeyspace(name, options, {});
  }

  /** Creates a keyspace. If it exists, the call fails with precondition_failed. */
  async createKeyspace(name: string, options: KeyspaceOptions & Abortable = {}): Promise<KeyspaceInfo> {
    return this.#putKeyspace(name, options, { 'if-none-match': '*' });
  }

  /** Changes the given options of a keyspace. If it does not exist, the call fails with precondition_failed. */
  async updateKeyspace(name: string, options: KeyspaceOptions & Abortable): Promise<KeyspaceInfo> {
    return this.#putKeyspace(name, options, { 'if-match': '*' });
  }

  /** Moves a keyspace to the trash. */
  async deleteKeyspace(name: string, options: Abortable = {}): Promise<void> {
    const { signal } = checkOptions('deleteKeyspace', options);
    await this.#transport.call('DELETE', target(name), { signal });
  }

  /** Deletes a keyspace permanently, also if it is in the trash. */
  async purgeKeyspace(name: string, options: TrashOptions = {}): Promise<void> {
    const { generation, signal } = checkOptions('purgeKeyspace', options);
    await this.#transport.call('DELETE', target(name, '', { purge: true, generation }), { signal });
  }

  /** Restores the most recently deleted keyspace of this name. `acceptDataLoss` does so although nodes are down. */
  async undeleteKeyspace(name: string, options: UndeleteOptions = {}): Promise<KeyspaceInfo> {
    const { generation, acceptDataLoss, signal } = checkOptions('undeleteKeyspace', options);
    return this.#json('POST', target(name, '/undelete', { generation, accept_data_loss: acceptDataLoss }), { signal });
  }

  /** Returns the deleted keyspaces that can be restored. */
  async trash(options: Abortable = {}): Promise<Trash> {
    const { signal } = checkOptions('trash', options);
    return this.#json('GET', '/v1/trash', { signal });
  }

  /** Tests a resolver against the merge laws and activates it, once every reachable member has compiled it. */
  async uploadResolver(keyspace: string, upload: Upload & Abortable): Promise<ResolverUpload> {
    const { builtin, check, candidate, retry, signal } = checkOptions('uploadResolver', upload);
    const { body, contentType } = await encodeUpload(upload);
    const query = { builtin: builtin || undefined, check, retry, activate: candidate ? false : undefined };
    const headers = { 'content-type': contentType };
    return this.#json('PUT', target(keyspace, '/resolver', query), { headers, body, signal });
  }

  /** Returns the versions of a keyspace's resolver, and the responding node's statistics. */
  async resolverStatus(keyspace: string, options: Abortable = {}): Promise<ResolverStatus> {
    const { signal } = checkOptions('resolverStatus', options);
    return this.#json('GET', target(keyspace, '/resolver'), { signal });
  }

  /** Returns the rules, the script or the module of a version, by default the active one. */
  async resolverSource(keyspace: string, options: SourceOptions = {}): Promise<ResolverSource> {
    const { version, signal } = checkOptions('resolverSource', options);
    return this.#json('GET', target(keyspace, '/resolver/source', { version }), { signal });
  }

  /** Activates an earlier version again, under a new number. */
  async rollbackResolver(keyspace: string, version: number, options: Abortable = {}): Promise<ResolverVersion> {
    const { signal } = checkOptions('rollbackResolver', options);
    return this.#json('POST', target(keyspace, '/resolver/rollback'), { ...jsonBody({ version }), signal });
  }

  /** Deactivates the resolver, so that reads return siblings. The versions are kept. */
  async removeResolver(keyspace: string, options: Abortable = {}): Promise<void> {
    const { signal } = checkOptions('removeResolver', options);
    await this.#transport.call('DELETE', target(keyspace, '/resolver'), { signal });
  }

  /** Ends the quarantine of the active version on all members. */
  async releaseResolver(keyspace: string, options: Abortable = {}): Promise<ResolverRelease> {
    const { signal } = checkOptions('releaseResolver', options);
    return this.#json('POST', target(keyspace, '/resolver/release'), { signal });
  }

  /** Makes the nodes run a candidate, given by its SHA-256, beside the active version. */
  async startShadow(keyspace: string, candidate: string, options: Abortable = {}): Promise<ShadowStart> {
    const { signal } = checkOptions('startShadow', options);
    return this.#json('POST', target(keyspace, '/resolver/shadow'), { ...jsonBody({ sha256: candidate }), signal });
  }

  /** Compares the candidate of the shadow test with the active version, or fails with not_found. */
  async shadowStatus(keyspace: string, options: Abortable = {}): Promise<ShadowStatus> {
    const { signal } = checkOptions('shadowStatus', options);
    return this.#json('GET', target(keyspace, '/resolver/shadow'), { signal });
  }

  /** Ends the shadow test. */
  async stopShadow(keyspace: string, options: Abortable = {}): Promise<void> {
    const { signal } = checkOptions('stopShadow', options);
    await this.#transport.call('DELETE', target(keyspace, '/resolver/shadow'), { signal });
  }

  /** Activates a candidate, by default that of the shadow test. */
  async promoteResolver(keyspace: string, options: PromoteOptions = {}): Promise<ResolverUpload> {
    const { candidate, check, signal } = checkOptions('promoteResolver', options);
    const body = candidate ? jsonBody({ sha256: candidate }) : {};
    return this.#json('POST', target(keyspace, '/resolver/promote', { check }), { ...body, signal });
  }

  /** Merges siblings with the active version or a candidate, and stores nothing. */
  async tryResolver(keyspace: string, siblings: TrySibling[], options: TryOptions = {}): Promise<TryResult> {
    const { key, ancestor } = checkOptions('tryResolver', options);
    const merge = { key, siblings: siblings.map(encodeSibling), ancestor: ancestor && encodeSibling(ancestor) };
    type WireResult = TryResult & { value_base64?: string };
    const { value_base64 = '', ...result } = await this.#test<WireResult>(keyspace, 'try', merge, options);
    return result.status === 'value' ? { ...result, value: fromBase64(value_base64) } : result;
  }

  /** Tests the merge laws of the active version or a candidate on samples, its own samples and stored values. */
  async checkResolver(keyspace: string, samples: Body[] = [], options: CandidateOptions = {}): Promise<ResolverCheck> {
    checkOptions('checkResolver', options);
    return this.#test(keyspace, 'check', { samples_base64: samples.map(toBase64) }, options);
  }

  #putKeyspace(
    name: string,
    { signal, ...options }: KeyspaceOptions & Abortable,
    condition: Record<string, string>,
  ): Promise<KeyspaceInfo> {
    return this.#json('PUT', target(name), { ...jsonBody(options, condition), signal });
  }

  #test<T>(keyspace: string, test: string, input: object, { candidate, signal }: CandidateOptions): Promise<T> {
    const call = { ...jsonBody(input), readOnly: true, signal };
    return this.#json('POST', target(keyspace, `/resolver/${test}`, { candidate }), call);
  }

  async #json<T>(method: string, path: string, call: Call): Promise<T> {
    const body = await this.#callWhenCompiled(method, path, call);
    try {
      return JSON.parse(toText(body));
    } catch {
      const maybeStored = method !== 'GET' && !call.readOnly;
      throw new DynamoError('bad_response', `the response to ${method} ${path} is not JSON`, 200, maybeStored);
    }
  }

  /** Repeats a request while a node is compiling its module. */
  async #callWhenCompiled(method: string, path: string, call: Call): Promise<Uint8Array> {
    const deadline = performance.now() + MAX_COMPILE_WAIT_MS;
    for (;;) {
      try {
        const reply = await this.#transport.call(method, path, call);
        return reply.body;
      } catch (error) {
        if (!isCompiling(error) || performance.now() >= deadline) throw error;
        this.#transport.notify({ kind: 'retry', cause: error });
      }
      await sleep(COMPILE_PAUSE_MS, call.signal);
    }
  }
}

/** Whether a request has changed nothing, because a node is still compiling its module. */
function isCompiling(error: unknown): error is DynamoError {
  if (!(error instanceof DynamoError) || error.maybeStored) return false;
  return error.code === 'not_ready' && error.detail.includes('the module is still being compiled');
}

function target(keyspace: string, below = '', query: Query = {}): string {
  // fetch would remove the segments "." and "..", and so change the route.
  if (/^\.*$/.test(keyspace)) throw new TypeError(`"${keyspace}" is not a keyspace name`);
  return withQuery(`/v1/keyspaces/${percentEncode(keyspace)}${below}`, query);
}

function jsonBody(document: object, headers: Record<string, string> = {}): Call {
  return { headers: { 'content-type': 'application/json', ...headers }, body: toJSON(document) };
}

function encodeSibling({ bytes = '', contentType, time, deleted }: TrySibling): object {
  return { value_base64: toBase64(bytes), content_type: contentType, time_ms: time?.getTime(), deleted };
}
