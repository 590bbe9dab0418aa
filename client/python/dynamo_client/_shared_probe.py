"""Lets concurrent calls use one probe of an endpoint."""

import math

from ._health import PROBE_TIMEOUT_SECONDS, State
from ._network import Task

# Without this pause, calls that end in turn would each start a probe.
_RESTART_SECONDS = 0.1


class SharedProbe:
    """The probe of a batch ends with its call. A race between threads only adds a probe."""

    def __init__(self) -> None:
        self.task: Task[None] | None = None
        self._started_at = -math.inf
        self._result = State.UNREACHABLE, -math.inf  # with the time of its end

    def state_since(self, since: float) -> State | None:
        """Returns the latest result, unless it is older than since."""
        state, ended_at = self._result
        return state if ended_at >= since else None

    def start(self, now: float) -> bool:
        """Reports whether a probe is due. If so, the caller must start one, and set task."""
        # The task of a parent process or of a closed event loop never ends.
        is_running = self.task is not None and not self.task.done()
        if now - self._started_at < (PROBE_TIMEOUT_SECONDS if is_running else _RESTART_SECONDS):
            return False
        self._started_at = now
        return True

    def ended(self, now: float, state: State) -> None:
        self._result = state, now
