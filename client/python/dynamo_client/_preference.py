"""Chooses the endpoint that gets a client's requests."""

import math
import random
from collections.abc import Awaitable, Callable
from typing import TypeVar

from ._endpoint import Endpoint
from ._health import State
from ._network import Network

T = TypeVar("T")

# The shortest time between two calls that probe for a return.
_PROBE_INTERVAL_SECONDS = 1.0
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
        self._probe_at = -math.inf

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

    async def with_probes(self, call: Callable[[], Awaitable[T]]) -> T:
        """Runs call, and beside it the probes for a return, if any are due.

        It waits for the probes, so that nothing outlasts the call. To cancel them instead would end most
        probes early, because they need a new connection, and the call does not.
        """
        started = self._network.now()
        if started < self._probe_at:
            return await call()
        self._probe_at = started + _PROBE_INTERVAL_SECONDS
        self._leave_if_failed()
        due = [each for each in self._ranking[: self._preferred] if each.recovery.start_probe(started)]
        probes = [(each, self._network.start(each.responds_promptly())) for each in due[:_MAX_PROBES]]
        try:
            result = await call()
            for endpoint, probe in probes:
                await probe.wait(max(started + endpoint.health.prompt_limit() - self._network.now(), 0))
                self._probed(endpoint, probe.done() and probe.result())
            return result
        finally:
            for _, probe in probes:
                probe.cancel()

    def _probed(self, endpoint: Endpoint, is_prompt: bool) -> None:
        now = self._network.now()
        if endpoint.recovery.probed(now, is_prompt):
            endpoint.health.probed(now, State.HEALTHY)
            self._preferred = min(self._preferred, self._ranking.index(endpoint))

    def _sorted(self) -> list[Endpoint]:
        first = self._preferred
        return sorted(self._ranking[first:] + self._ranking[:first], key=Endpoint.rank)

    def _leave_if_failed(self) -> None:
        """An endpoint that is only slow or overdue gets the requests back when it has recovered."""
        preferred = self._ranking[self._preferred]
        if preferred.state() > State.OVERDUE and not preferred.may_be_slow():
            self._preferred = self._ranking.index(self._sorted()[0])
