"""Decides when a client returns to an endpoint that it has left. client/js/src/recovery.ts explains how."""

import math

# The time from a failure, or from a probe that was not prompt, to the next probe.
_PAUSE_SECONDS = 25.0
_PROBATION_SECONDS = 20.0
# A delay within this time after a return shows that the probation has missed a stutter.
_RELAPSE_SECONDS = 600.0


class Recovery:
    """What a client knows about the way back to one endpoint.

    There is no lock: a race between threads makes the client return a probe earlier or later.
    """

    def __init__(self) -> None:
        self._probe_at = -math.inf
        self._returned_at = -math.inf
        self._prompt_since = math.inf  # the time of the first of the probes that have all been prompt
        self._has_delayed_call = False
        self._has_relapsed = False
        # The node has passed all checks since the failure. It is None before the first.
        self._has_stayed_up: bool | None = None

    def failed(self, now: float, has_delayed_call: bool) -> None:
        """Records a failure that makes the client leave the endpoint."""
        self._pause(now)
        self._has_delayed_call = has_delayed_call
        self._has_relapsed = has_delayed_call and now - self._returned_at < _RELAPSE_SECONDS
        self._has_stayed_up = None

    def checked(self, is_up: bool) -> None:
        """Records one of the checks that follow when an early copy has overtaken the endpoint."""
        self._has_stayed_up = is_up and self._has_stayed_up is not False

    def is_due(self, now: float) -> bool:
        """Reports whether the client should probe the endpoint."""
        stutters = self._has_relapsed or self._has_stayed_up
        return not stutters and now >= self._probe_at

    def probed(self, now: float, is_prompt: bool) -> bool:
        """Records a probe, and reports whether the client should return."""
        if not self.is_due(now):  # the endpoint has failed during the probe
            return False
        if not is_prompt:
            self._pause(now)
            return False
        self._prompt_since = min(self._prompt_since, now)
        if self._has_delayed_call and now - self._prompt_since < _PROBATION_SECONDS:
            return False
        self._returned_at = now
        return True

    def _pause(self, now: float) -> None:
        self._probe_at = now + _PAUSE_SECONDS
        self._prompt_since = math.inf
