// Chooses the endpoint that gets a client's requests.
import { type Endpoint, probeAroundSlowNode, sortByHealth } from './endpoints.js';

/** The shortest time between two calls that probe for a return. */
const PROBE_INTERVAL_MS = 1000;
/** A client is idle if its calls are further apart than this. */
const IDLE_MS = 15000;
/** Limits the probes of one call, because after an outage of the whole cluster, a client has left most endpoints. */
const MAX_PROBES = 4;
/** An attempt that fails after this time has delayed its call. */
const LATE_FAILURE_MS = 1000;

/**
 * Uses one endpoint until it fails, because a context merges best on the node that issued it. Each client ranks the
 * endpoints at random, so that the clients of a failed node spread over all others. It returns to an endpoint of a
 * higher rank when that has recovered.
 */
export class Preference {
  readonly #ranking: Endpoint[];
  /** The index of the endpoint in use. */
  #preferred = 0;
  /** When a call has last looked for probes that are due. */
  #checkedAt = -Infinity;

  constructor(endpoints: Endpoint[]) {
    const unranked = [...endpoints];
    this.#ranking = endpoints.flatMap(() => unranked.splice(Math.floor(Math.random() * unranked.length), 1));
  }

  /** Returns all endpoints, the best first. */
  order(): Endpoint[] {
    this.#leaveIfFailed();
    const order = this.#sorted();
    probeAroundSlowNode(order);
    return order;
  }

  /** Moves on after an attempt has failed. */
  leave(endpoint: Endpoint, tookMs: number): void {
    endpoint.recovery.failed(performance.now(), tookMs >= LATE_FAILURE_MS);
    this.#preferred = (this.#ranking.indexOf(endpoint) + 1) % this.#ranking.length;
  }

  /**
   * Starts the probes for a return, if any are due. No call waits for them, because it could miss its deadline. So they
   * may outlast the call, and a client that rarely calls has none.
   */
  probeForReturn(): void {
    const now = performance.now();
    const sinceMs = now - this.#checkedAt;
    if (sinceMs < PROBE_INTERVAL_MS) return;
    this.#checkedAt = now;
    if (sinceMs > IDLE_MS) return;
    this.#leaveIfFailed();
    const due = this.#ranking.slice(0, this.#preferred).filter(({ recovery }) => recovery.isDue(now));
    for (const endpoint of due.slice(0, MAX_PROBES)) void this.#returnIfRecovered(endpoint);
  }

  async #returnIfRecovered(endpoint: Endpoint): Promise<void> {
    if (await endpoint.hasRecovered()) this.#preferred = Math.min(this.#preferred, this.#ranking.indexOf(endpoint));
  }

  #sorted(): Endpoint[] {
    return sortByHealth([...this.#ranking.slice(this.#preferred), ...this.#ranking.slice(0, this.#preferred)]);
  }

  /** An endpoint that is only slow or overdue keeps its place, and gets the requests back when it has recovered. */
  #leaveIfFailed(): void {
    const { state, mayBeSlow } = this.#ranking[this.#preferred] as Endpoint;
    const hasFailed = state !== 'healthy' && state !== 'overdue' && !mayBeSlow;
    if (hasFailed) this.#preferred = this.#ranking.indexOf(this.#sorted()[0] as Endpoint);
  }
}
