"""The model of an endpoint's health. client/internal/route/health.go explains it.

client/testdata/health.txt tests it.
"""

import math
from enum import IntEnum
from typing import Literal

_OVERDUE_FACTOR = 4
_MIN_OVERDUE_SECONDS = 0.025
_COPY_FACTOR = 8
_MIN_COPY_DELAY_SECONDS = 0.1
_ASSUMED_LATENCY_SECONDS = 0.025
_COLD_SAMPLES = 3
_AVERAGED_SAMPLES = 8
PROBE_TIMEOUT_SECONDS = 3.0
_MIN_PROBE_PAUSE_SECONDS = 0.5
_MAX_PROBE_PAUSE_SECONDS = 16.0
# The probe of an endpoint that the client has left can outlast its call, so the time for it is short.
_MIN_PROMPT_LIMIT_SECONDS = 0.05
_MAX_PROMPT_LIMIT_SECONDS = 0.25

# Groups requests of similar latency. The duration of an untimed one says nothing about its node.
RequestKind = Literal["untimed", "read", "write", "queued", "bulk"]


class State(IntEnum):
    """Orders endpoints, the best first."""

    HEALTHY = 0
    OVERDUE = 1
    UNAVAILABLE = 2
    UNREACHABLE = 3


class Health:
    """What a client knows about one endpoint.

    There is no lock, which a fork could leave locked. A race between threads loses a sample, or misjudges the
    endpoint until its next response.
    """

    def __init__(self) -> None:
        self._latency: dict[RequestKind, float] = {}
        self._samples: dict[RequestKind, int] = {}
        self._due = math.inf  # the time from which the endpoint is not healthy
        self._failure = State.HEALTHY
        self._probe_end = -math.inf  # when the latest probe has ended, or will time out
        self._probe_pause = _MIN_PROBE_PAUSE_SECONDS

    def _usual_latency(self, kind: RequestKind) -> float:
        if kind in self._latency:
            return self._latency[kind]
        return max([_ASSUMED_LATENCY_SECONDS, *self._latency.copy().values()])

    def _overdue_after(self, kind: RequestKind) -> float:
        return max(_OVERDUE_FACTOR * self._usual_latency(kind), _MIN_OVERDUE_SECONDS)

    def copy_delay(self, kind: RequestKind) -> float:
        """Returns how long a request waits for this endpoint alone."""
        return max(_COPY_FACTOR * self._usual_latency(kind), _MIN_COPY_DELAY_SECONDS)

    def prompt_limit(self) -> float:
        """Returns the time in which a recovered node answers a probe on a new connection."""
        fastest = min(self._latency.copy().values(), default=_ASSUMED_LATENCY_SECONDS)
        return min(max(_OVERDUE_FACTOR * fastest, _MIN_PROMPT_LIMIT_SECONDS), _MAX_PROMPT_LIMIT_SECONDS)

    def state(self, now: float) -> State:
        return State.HEALTHY if now < self._due else max(self._failure, State.OVERDUE)

    def sent(self, now: float, kind: RequestKind) -> None:
        if kind != "untimed":
            self._due = min(now + self._overdue_after(kind), self._due)

    def served(self, kind: RequestKind, took: float) -> None:
        """Records a response that shows a working node."""
        self._due = math.inf
        self._failure = State.HEALTHY
        self._probe_pause = _MIN_PROBE_PAUSE_SECONDS
        if kind == "untimed":
            return
        latency, samples = self._latency.get(kind, took), self._samples.get(kind, 0)
        average = latency + (min(took, self._overdue_after(kind)) - latency) / _AVERAGED_SAMPLES
        self._latency[kind] = min(latency, took) if samples < _COLD_SAMPLES else average
        self._samples[kind] = samples + 1

    def failed(self, now: float, state: State) -> None:
        self._due = now  # restarts the pause before a probe
        self._failure = state

    def start_probe(self, now: float) -> bool:
        """Reports whether a probe is due. If so, the caller must send one."""
        if now < max(self._due, self._probe_end) + self._probe_pause:
            return False
        self._probe_end = now + PROBE_TIMEOUT_SECONDS
        return True

    def probed(self, now: float, state: State) -> None:
        """Records the state that a probe has found."""
        self._probe_end = now
        if now < self._due:
            return  # it has served a request meanwhile, which says more
        self._failure = state
        if state == State.HEALTHY:
            self._due = math.inf
            self._probe_pause = min(2 * self._probe_pause, _MAX_PROBE_PAUSE_SECONDS)
