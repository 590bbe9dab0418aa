// Finds working connections to a client's only endpoint. client/balancer.go explains why and how.
import type { Endpoint } from './endpoints.js';
import { type DynamoError, NodeFailure } from './errors.js';
import type { Signal } from './scope.js';
import { sleep } from './sleep.js';

const MAX_PROBES = 8;
const PROBE_TIMEOUT_MS = 300;
/** Attempts begin with a probe for this long after a node has failed. */
const PROBING_MS = 15000;
/** The time without probes after none has passed. The endpoint is then probably one node, or far away. */
const SUSPENSION_MS = 5000;

/**
 * Node.js takes the first free connection, and releases one only in a later turn of its event loop. Without
 * this wait, a probe and its attempt would use different connections.
 */
async function connectionsReleased(): Promise<void> {
  if ('process' in globalThis) await sleep(1);
}

export class Balancer {
  #probeUntil = -Infinity;
  #suspendedUntil = -Infinity;
  #needsQuorum = false;

  constructor(readonly endpoint: Endpoint) {}

  get isProbing(): boolean {
    return performance.now() < this.#probeUntil;
  }

  /** Records the failure of an attempt. */
  failed(error: unknown): void {
    if (!(error instanceof NodeFailure) || performance.now() < this.#suspendedUntil) return;
    this.#probeUntil = performance.now() + PROBING_MS;
    this.#needsQuorum = error.status !== 0;
  }

  /** Reports whether a call should try another connection at once after this error. */
  mayReconnect(error: DynamoError, deadline: number): boolean {
    return error instanceof NodeFailure && this.isProbing && performance.now() < deadline;
  }

  /** Prepares an attempt. An abort ends it early, and the caller checks the signal. */
  async findConnection(signal?: Signal): Promise<void> {
    // Timers can be late, for example in a hidden tab.
    const deadline = performance.now() + MAX_PROBES * PROBE_TIMEOUT_MS;
    for (let probes = 0; probes < MAX_PROBES && performance.now() < deadline; probes++) {
      await connectionsReleased();
      if (signal?.aborted) return;
      const state = await this.endpoint.probe(this.#needsQuorum ? '?quorum=true' : '', PROBE_TIMEOUT_MS);
      if (state === 'healthy') return connectionsReleased();
    }
    this.#probeUntil = -Infinity;
    this.#suspendedUntil = performance.now() + SUSPENSION_MS;
  }
}
