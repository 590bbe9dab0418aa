"""Watches over server-sent events."""

import itertools
import json
import time
from collections.abc import Callable, Generator
from contextlib import closing
from dataclasses import dataclass
from http.client import HTTPException
from typing import Literal

from ._errors import DynamoError
from ._transport import Endpoint, Request, Transport, backoff, is_transient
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


def _read_events(endpoint: Endpoint, request: Request) -> Generator[dict[str, str], None, None]:
    """Yields the fields of the events of one connection, and raises when it ends."""
    connection = endpoint.connect()
    sock = connection.sock
    try:
        with closing(connection), endpoint.open(connection, request) as response:
            if response.status != 200 or response.headers.get_content_type() != "text/event-stream":
                endpoint.read(request, response)
                raise DynamoError("bad_response", f"{endpoint.url} sent no event stream", response.status)
            sock.settimeout(IDLE_TIMEOUT_SECONDS)
            fields: dict[str, str] = {}
            while (line := response.readline()).endswith(b"\n"):
                if line.strip():
                    name, _, text = line.decode().partition(":")
                    fields[name] = text.strip()
                else:
                    yield fields
                    fields = {}
    except (OSError, HTTPException) as error:
        raise DynamoError("unreachable", f"{endpoint.url}: {error}") from error
    raise DynamoError("unreachable", f"{endpoint.url}: the stream ended")


@dataclass
class Watch:
    """The state of a watch across its connections."""

    keyspace: str
    prefix: str | bytes | None
    cursor: str | None
    snapshot: bool
    values: bool
    on_retry: Callable[[DynamoError], object] | None
    connected: bool = False
    ready: bool = False
    in_snapshot: bool = False

    def run(self, transport: Transport) -> Generator[Event, None, None]:
        connect_deadline = time.monotonic() + transport.retry_timeout
        for passes in itertools.count():
            for endpoint in transport.order():
                try:
                    yield from self._follow(endpoint)
                except DynamoError as error:
                    reset = error.code == "watch_reset"
                    if not (self.snapshot if reset else is_transient(error) or error.code == "internal"):
                        raise
                    if not self.connected and passes and time.monotonic() > connect_deadline:
                        raise
                    if self.on_retry:
                        self.on_retry(error)
                    # A new snapshot would not report the deletion of a key that an interrupted one listed.
                    if reset or self.in_snapshot:
                        self.cursor, self.ready, self.in_snapshot = None, False, False
                        yield Event("reset")
            backoff(passes)

    def _follow(self, endpoint: Endpoint) -> Generator[Event, None, None]:
        request = Request(
            "GET",
            ["watch", self.keyspace],
            {"prefix": self.prefix, "since": self.cursor, "snapshot": self.snapshot, "values": self.values},
            {"accept": "text/event-stream"},
        )
        with closing(_read_events(endpoint, request)) as events:
            for fields in events:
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
                        yield Event(
                            "change", self.cursor, key_from_json(data), data["deleted"], data["etag"], value
                        )
                    case "ready" if not self.ready:
                        self.ready, self.in_snapshot = True, False
                        yield Event("ready", self.cursor)
                    case "ready" | "progress":
                        yield Event("progress", self.cursor)
