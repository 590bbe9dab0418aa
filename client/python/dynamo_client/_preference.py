"""Chooses the endpoint that gets a client's requests."""

import math
import random

from ._endpoint import Endpoint
from ._health import State
from ._network import Network

# The shortest time between two calls that probe for a return.
_PROBE_INTERVAL_SECONDS = 1.0
# A client is idle if its calls are further apart than this.
_IDLE_SECONDS = 15.0
# Limits the probes of one call, because after an outage of the whole cluster, a client has left most nodes.
_MAX_PROBES = 4
# An attempt that fails after this time has delayed its call.
_LATE_FAILURE_SECONDS = 1.0


class Preference:
    """Uses one endpoint until it fails, because a context merges best on the node that issued it.

    Each client ranks the endpoints at random, so that the clients of a failed node spread over all others. It
    returns to an endpoint of a higher rank when that has recovered.
    """

    def __init__(self, network: Network, endpoints: list[Endpoint]) -> None:
        self._network = network
        unranked = endpoints.copy()
        self._ranking = [unranked.pop(random.randrange(len(unranked))) for _ in endpoints]
        self._preferred = 0  # the index of the endpoint in use
        self._checked_at = -math.inf  # when a call has last looked for probes that are due

    def order(self) -> list[Endpoint]:
        """Returns all endpoints, the best first."""
        self._leave_if_failed()
        order = self._sorted()
        for endpoint in order[1:]:
            endpoint.probe_if_due(best=order[0])
        return order

    def leave(self, endpoint: Endpoint, took: float) -> None:
        """Moves on after an attempt has failed."""
        if not endpoint.may_be_slow():
            endpoint.recovery.failed(self._network.now(), took >= _LATE_FAILURE_SECONDS)
            self._preferred = (self._ranking.index(endpoint) + 1) % len(self._ranking)

    def probe_for_return(self) -> None:
        """Starts the probes for a return, if any are due.

        No call waits for them, because it could miss its deadline. So they may outlast the call, and a client
        that rarely calls has none.
        """
        now = self._network.now()
        since = now - self._checked_at
        if since < _PROBE_INTERVAL_SECONDS:
            return
        self._checked_at = now
        if since > _IDLE_SECONDS:
            return
        self._leave_if_failed()
        due = [each for each in self._ranking[: self._preferred] if each.recovery.is_due(now)]
        for endpoint in due[:_MAX_PROBES]:
            endpoint.probe_for_return(self._return_to)

    def _return_to(self, endpoint: Endpoint) -> None:
        self._preferred = min(self._preferred, self._ranking.index(endpoint))

    def _sorted(self) -> list[Endpoint]:
        first = self._preferred
        return sorted(self._ranking[first:] + self._ranking[:first], key=Endpoint.rank)

    def _leave_if_failed(self) -> None:
        """An endpoint that is only slow or overdue gets the requests back when it has recovered."""
        preferred = self._ranking[self._preferred]
        if preferred.state() > State.OVERDUE and not preferred.may_be_slow():
            self._preferred = self._ranking.index(self._sorted()[0])
