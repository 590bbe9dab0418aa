"""Finds working connections to a client's only endpoint. client/balancer.go explains why and how."""

import math
from collections.abc import Callable

from ._endpoint import Endpoint, NodeFailureError, Request
from ._errors import DynamoError

_MAX_PROBES = 8
_PROBE_TIMEOUT_SECONDS = 0.3
# Attempts begin with a probe for this long after a node has failed.
_PROBING_SECONDS = 15
# The time without probes after none has passed. The endpoint is then probably one node, or far away.
_SUSPENSION_SECONDS = 5


class Balancer:
    """There is no lock: a race between threads adds or omits a probe."""

    def __init__(self, endpoint: Endpoint, now: Callable[[], float]) -> None:
        self._endpoint = endpoint
        self._now = now
        self._probe_until = -math.inf
        self._suspended_until = -math.inf
        self._needs_quorum = False

    @property
    def is_probing(self) -> bool:
        return self._now() < self._probe_until

    def failed(self, error: DynamoError) -> None:
        """Records the failure of an attempt."""
        if not isinstance(error, NodeFailureError) or self._now() < self._suspended_until:
            return
        if not self.is_probing:
            # There may be more idle connections to the failed node than one attempt can probe.
            self._endpoint.close()
        self._probe_until = self._now() + _PROBING_SECONDS
        self._needs_quorum = error.status != 0

    def may_reconnect(self, error: DynamoError, deadline: float) -> bool:
        """Reports whether a call should try another connection at once after this error."""
        return isinstance(error, NodeFailureError) and self.is_probing and self._now() < deadline

    async def find_connection(self) -> None:
        """Prepares an attempt, if a node has recently failed."""
        if not self.is_probing:
            return
        for _ in range(_MAX_PROBES):
            if await self._probe():
                return
        self._probe_until = -math.inf
        self._suspended_until = self._now() + _SUSPENSION_SECONDS

    async def _probe(self) -> bool:
        """Any status but 503 passes, because a proxy may not route the path."""
        query = {"quorum": self._needs_quorum or None}
        request = Request("GET", ["readyz"], query, root="/", timeout=_PROBE_TIMEOUT_SECONDS)
        try:
            await self._endpoint.send(request)
        except DynamoError as error:
            return error.status not in (0, 503)
        return True
