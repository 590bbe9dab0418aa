// Decides when a client returns to an endpoint that it has left. The client for Python has the same rules.
//
// Suppose that n1, n2 and n3 are restarted in turn. If clients stayed wherever a failure has sent them, most would end
// on n1, which was back first. So they return. But a node that stutters passes most probes, and would delay a call of
// each client that returns. The way back therefore depends on how the endpoint has failed:
//
//   - It has refused at once, as during a restart: one prompt probe is enough.
//   - It has delayed a call, and may have been off: all probes during a probation must be prompt.
//   - It has delayed a call, and has passed the checks of the next seconds, or the client has only just returned to it:
//     it stutters, and gets calls again only if the others fail.

/** The time from a failure, or from a probe that was not prompt, to the next probe. */
const PAUSE_MS = 25000;
const PROBATION_MS = 20000;
/** A delay within this time after a return shows that the probation has missed a stutter. */
const RELAPSE_MS = 600000;

/** What a client knows about the way back to one endpoint. It does no I/O and reads no clock. */
export class Recovery {
  #probeAt = -Infinity;
  #returnedAt = -Infinity;
  /** The time of the first of the probes that have all been prompt. */
  #promptSince?: number;
  #hasDelayedCall = false;
  #hasRelapsed = false;
  /** Whether the node has passed all checks since the failure. It is undefined before the first. */
  #hasStayedUp?: boolean;

  /** Records a failure that makes the client leave the endpoint. */
  failed(now: number, hasDelayedCall: boolean): void {
    this.#pause(now);
    this.#hasDelayedCall = hasDelayedCall;
    this.#hasRelapsed = hasDelayedCall && now - this.#returnedAt < RELAPSE_MS;
    this.#hasStayedUp = undefined;
  }

  /** Records one of the checks that follow when an early copy has overtaken the endpoint. */
  checked(isUp: boolean): void {
    this.#hasStayedUp = isUp && (this.#hasStayedUp ?? true);
  }

  /** Reports whether the client should probe the endpoint. */
  isDue(now: number): boolean {
    const stutters = this.#hasRelapsed || this.#hasStayedUp;
    return !stutters && now >= this.#probeAt;
  }

  /** Records a probe, and reports whether the client should return. */
  probed(now: number, isPrompt: boolean): boolean {
    if (!this.isDue(now)) return false; // the endpoint has failed during the probe
    if (!isPrompt) {
      this.#pause(now);
      return false;
    }
    this.#promptSince ??= now;
    if (this.#hasDelayedCall && now - this.#promptSince < PROBATION_MS) return false;
    this.#returnedAt = now;
    return true;
  }

  #pause(now: number): void {
    this.#probeAt = now + PAUSE_MS;
    this.#promptSince = undefined;
  }
}
