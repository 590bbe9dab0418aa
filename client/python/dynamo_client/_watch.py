"""Watches over server-sent events."""

import json
from collections.abc import Callable
from dataclasses import dataclass, field
from typing import Literal

from ._encoding import Key
from ._endpoint import Attempt, Endpoint, Request
from ._errors import DynamoError
from ._http import MAX_BODY_BYTES, Reader
from ._network import resolved
from ._transport import Transport, is_transient
from ._value import Value, key_from_json, value_from_json

# A stream counts as broken after three missed heartbeats.
IDLE_TIMEOUT_SECONDS = 45


@dataclass(frozen=True)
class Event:
    """One event of a watch. Only a "change" has a key, and it may be repeated.

    "ready" ends the snapshot, if any. "progress" only advances the cursor. After "reset", discard
    the state from all earlier events; a new snapshot follows.
    """

    type: Literal["ready", "change", "progress", "reset"]
    cursor: str | None = None
    key: str = ""
    deleted: bool = False
    etag: str = ""
    value: Value | None = None


class _Stream:
    """The events of one connection."""

    def __init__(self, endpoint: Endpoint, request: Request, attempt: Attempt) -> None:
        self._endpoint, self._request, self._attempt = endpoint, request, attempt
        self._lines = Reader(attempt.response.read_some)

    @staticmethod
    async def open(endpoint: Endpoint, request: Request) -> "_Stream":
        attempt = await endpoint.open(request)
        status, content_type = attempt.response.status, attempt.response.headers.get("content-type", "")
        if status != 200 or not content_type.startswith("text/event-stream"):
            with endpoint.closing_on_error(attempt, request):
                await endpoint.read(request, attempt.response)
                raise DynamoError("bad_response", f"{endpoint.url} sent no event stream", status)
        attempt.stream(IDLE_TIMEOUT_SECONDS)
        return _Stream(endpoint, request, attempt)

    async def next_fields(self) -> dict[str, str]:
        """Returns the fields of the next event. Raises at the end of the stream."""
        fields = {}
        with self._endpoint.closing_on_error(self._attempt, self._request):
            while line := await self._lines.read_line(MAX_BODY_BYTES):
                name, _, text = line.decode().partition(":")
                if name in ("event", "id", "data"):
                    fields[name] = text.strip()
        return fields

    def close(self) -> None:
        self._attempt.socket.close()


@dataclass
class Watch:
    """The state of a watch across its connections."""

    transport: Transport
    keyspace: str
    prefix: Key | None
    cursor: str | None
    snapshot: bool
    values: bool
    on_retry: Callable[[DynamoError], object] | None
    stream: _Stream | None = None
    untried: list[Endpoint] = field(default_factory=list)  # in this pass over the endpoints
    passes: int = 0
    connected: bool = False
    ready: bool = False
    in_snapshot: bool = False

    def __post_init__(self) -> None:
        self.cursor = self.cursor or None
        self._connect_deadline = self.transport.network.now() + self.transport.retry_timeout

    async def next_event(self) -> Event:
        while True:
            try:
                self.stream = self.stream or await self._connect()
                if event := self._decode(await self.stream.next_fields()):
                    return event
            except DynamoError as error:
                self.close()
                if not self._can_reconnect(error):
                    raise
                if self.on_retry:
                    await resolved(self.on_retry(error))
                # A new snapshot would not report the deletion of a key that an interrupted one listed.
                if error.code == "watch_reset" or self.in_snapshot:
                    self.cursor, self.ready, self.in_snapshot = None, False, False
                    return Event("reset")

    def close(self) -> None:
        if self.stream:
            self.stream.close()
        self.stream = None

    async def _connect(self) -> _Stream:
        if not self.untried:
            if self.passes:
                await self.transport.backoff(self.passes)
            self.untried, self.passes = self.transport.order(), self.passes + 1
        request = Request(
            "GET",
            ["watch", self.keyspace],
            {"prefix": self.prefix, "since": self.cursor, "snapshot": self.snapshot, "values": self.values},
            {"accept": "text/event-stream"},
        )
        return await _Stream.open(self.untried.pop(0), request)

    def _can_reconnect(self, error: DynamoError) -> bool:
        if not self.connected and self.passes > 1 and self.transport.network.now() > self._connect_deadline:
            return False
        return (
            self.snapshot if error.code == "watch_reset" else is_transient(error) or error.code == "internal"
        )

    def _decode(self, fields: dict[str, str]) -> Event | None:
        self.connected = True
        self.cursor = fields.get("id") or self.cursor
        data = json.loads(fields.get("data", "{}"))
        match fields.get("event"):
            case "reset":
                raise DynamoError("watch_reset", data["reason"])
            case "change":
                self.in_snapshot = not self.cursor
                data["siblings"] = data.get("sibling_values", [])
                value = value_from_json(data) if self.values else None
                return Event("change", self.cursor, key_from_json(data), data["deleted"], data["etag"], value)
            case "ready" if not self.ready:
                self.ready, self.in_snapshot = True, False
                return Event("ready", self.cursor)
            case "ready" | "progress":
                return Event("progress", self.cursor)
        return None
