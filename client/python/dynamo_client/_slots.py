"""Limits the requests in progress, so that a burst of calls waits its turn."""

from ._copies import kind_of
from ._endpoint import Request
from ._network import Network, Semaphore

_DEFAULT_SLOTS = 64


class Slots:
    """A limit that the caller has set holds for all requests together.

    By default, requests for one key have slots of their own, so that slow batches do not delay them.
    """

    def __init__(self, network: Network, max_connections: int | None) -> None:
        if max_connections is not None and max_connections < 1:
            raise ValueError(f"max_connections must be at least 1, not {max_connections}")
        self._is_strict = max_connections is not None
        self._short = network.semaphore(max_connections or _DEFAULT_SLOTS)
        self._long = self._short if self._is_strict else network.semaphore(_DEFAULT_SLOTS)

    def slot_for(self, request: Request) -> "Slot":
        return self.slot(is_long=kind_of(request) in ("bulk", "untimed"))

    def slot(self, is_long: bool) -> "Slot":
        return Slot(self._long if is_long else self._short, self._is_strict)


class Slot:
    """Allows one pass over the endpoints, once its semaphore has been acquired."""

    def __init__(self, semaphore: Semaphore, is_strict: bool) -> None:
        self.semaphore = semaphore
        self._is_strict = is_strict
        self._is_released = False

    def write_off(self) -> None:
        """Makes way for a request to another endpoint, because that of this pass is silent."""
        if not self._is_strict:
            self.release()

    def release(self) -> None:
        if not self._is_released:
            self._is_released = True
            self.semaphore.release()
