"""Connections, failover and retries."""

import json
import os
import random
import ssl
import time
from collections.abc import Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass, field
from http.client import HTTPConnection, HTTPException, HTTPResponse, HTTPSConnection
from urllib.parse import quote, urlencode, urlsplit

from ._errors import DynamoError, UndecidedError
from ._response import Response
from ._value import Reply, decode_result

# Distinguishes the 404 for a wrong path from that for a missing key.
UNKNOWN_PATH = "there is nothing at this path"


@dataclass(frozen=True)
class Request:
    method: str
    path: Sequence[str | bytes]  # the segments after /v1
    query: Mapping[str, str | bytes | int | None]
    headers: Mapping[str, str | None] = field(default_factory=dict)
    body: bytes | None = None
    idempotent: bool = True  # allows another attempt after one that may have been stored

    def target(self) -> str:
        segments = (s.encode(errors="surrogateescape") if isinstance(s, str) else s for s in self.path)
        path = "/v1/" + "/".join(quote(s, safe="").replace(".", "%2E") for s in segments)
        query = {
            name: json.dumps(value) if isinstance(value, bool) else value
            for name, value in self.query.items()
            if value is not None
        }
        return f"{path}?{urlencode(query, errors='surrogateescape')}" if query else path


class FinalRefusalError(DynamoError):
    """A 412 that also holds for all earlier attempts with the same idempotency key."""


def is_transient(error: DynamoError) -> bool:
    return error.code == "unreachable" or error.status in (502, 503, 504)


def backoff(passes: int) -> None:
    """Pauses after a failed pass over the endpoints, for at most a second."""
    time.sleep(random.uniform(0.5, 1) / 2 ** max(6 - passes, 0))


class Endpoint:
    """One node and the idle connections to it."""

    def __init__(self, url: str, token: str | None, timeout: float, tls: ssl.SSLContext | None) -> None:
        self.url = url.strip().rstrip("/")
        self._parts = urlsplit(self.url)
        if self._parts.scheme not in ("http", "https") or not self._parts.hostname or self._parts.port == 0:
            raise ValueError(f"endpoint {url!r} is not http://host:port")
        if any(character in url for character in "?#@"):
            raise ValueError("an endpoint must not have a query, a fragment or a user name")
        self._headers = {
            "accept": "application/json",
            "authorization": f"Bearer {token.strip()}" if token else None,
        }
        self._timeout = timeout
        self._tls = tls
        self._idle: list[tuple[int, HTTPConnection]] = []  # with the ID of the process that owns each

    def close(self) -> None:
        with suppress(IndexError):
            while True:
                self._idle.pop()[1].close()

    def connect(self) -> HTTPConnection:
        with suppress(IndexError):  # pop is atomic, so threads need no lock
            while True:
                pid, connection = self._idle.pop()
                if pid == os.getpid() and self._is_open(connection):
                    return connection
                connection.close()
        if self._parts.scheme == "https":
            connection = HTTPSConnection(self._parts.netloc, timeout=self._timeout, context=self._tls)
        else:
            connection = HTTPConnection(self._parts.netloc, timeout=self._timeout)
        connection.response_class = Response
        try:
            connection.connect()
        except OSError as error:
            connection.close()
            raise DynamoError("unreachable", f"{self.url}: {error}") from error
        return connection

    def _is_open(self, connection: HTTPConnection) -> bool:
        """Detects that the node has closed an idle connection. A write on it would be undecided."""
        if connection.sock is None:
            return False
        try:
            connection.sock.settimeout(0)
            connection.sock.recv(1)
        except (BlockingIOError, ssl.SSLWantReadError):
            connection.sock.settimeout(self._timeout)
            return True
        except OSError:
            pass
        return False

    def open(self, connection: HTTPConnection, request: Request) -> HTTPResponse:
        fields = {**self._headers, **request.headers}
        headers = {name: text.encode() for name, text in fields.items() if text is not None}
        # A node refuses a body that is too large without reading it. Its response says so.
        with suppress(BrokenPipeError, ConnectionResetError):
            connection.request(request.method, self._parts.path + request.target(), request.body, headers)
        return connection.getresponse()

    def read(self, request: Request, response: HTTPResponse) -> Reply:
        """Reads a whole response. Raises unless a node reports success, siblings or a missing key."""
        status, headers = response.status, {name.lower(): text for name, text in response.getheaders()}
        reply = Reply(status, headers, response.read())
        if status <= 300 and "x-dynamo-node" in headers:
            return reply
        if headers.get("content-type", "").startswith("application/problem+json"):
            with suppress(ValueError, KeyError, TypeError):
                problem = json.loads(reply.body)
                if problem["code"] == "not_found" and problem["detail"] != UNKNOWN_PATH:
                    return reply
                if status == 412 and problem.get("maybe_stored") is False:
                    raise FinalRefusalError(problem["code"], problem["detail"], status)
                raise DynamoError(
                    problem["code"], problem["detail"], status, problem.get("maybe_stored", False)
                )
        maybe_stored = request.method != "GET" and not 300 < status < 500
        raise DynamoError(
            "bad_response", f"{self.url}: HTTP {status} is not from a node", status, maybe_stored
        )

    def send(self, request: Request) -> Reply:
        connection = self.connect()
        try:
            reply = self.read(request, self.open(connection, request))
        except BaseException as error:
            connection.close()
            if isinstance(error, OSError | HTTPException):
                raise DynamoError(
                    "unreachable", f"{self.url}: {error}", 0, request.method != "GET"
                ) from error
            raise
        self._idle.append((os.getpid(), connection))
        return reply


class Transport:
    """Uses one endpoint until it fails, because a context merges best on the node that issued it."""

    def __init__(self, endpoints: list[Endpoint], retry_timeout: float) -> None:
        self.retry_timeout = retry_timeout
        self._endpoints = endpoints
        self._preferred = random.randrange(len(endpoints))

    def order(self) -> list[Endpoint]:
        """Returns all endpoints, the preferred one first."""
        first = self._preferred
        return self._endpoints[first:] + self._endpoints[:first]

    def send(self, request: Request, maybe_stored: bool = False) -> Reply:
        """Sends with failover and retries. maybe_stored means that an earlier call may have stored it."""
        deadline = time.monotonic() + self.retry_timeout
        failure: DynamoError | None = None
        passes, final = 0, False
        while failure is None or (not final and time.monotonic() < deadline):
            if passes:
                backoff(passes)
            passes += 1
            for endpoint in self.order():
                try:
                    return endpoint.send(request)
                except FinalRefusalError:
                    raise
                except DynamoError as error:
                    maybe_stored |= error.maybe_stored
                    final = not is_transient(error) or (error.maybe_stored and not request.idempotent)
                    if final or error.status or failure is None or not failure.status:
                        failure = error  # a response says more than a network error
                    if is_transient(error):
                        self._preferred = (self._endpoints.index(endpoint) + 1) % len(self._endpoints)
                    if final:
                        break
        if maybe_stored:
            raise UndecidedError(failure, lambda: decode_result(self.send(request, True))) from failure
        raise failure
