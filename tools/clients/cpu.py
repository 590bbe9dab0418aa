"""Usage: PYTHONPATH=client/python python3 tools/clients/cpu.py URL

Compares the CPU time of the Python client with that of http.client, json and base64. It writes to the
keyspace cpu of the node at URL.
"""

import json
import sys
import time
from base64 import b64decode, b64encode
from collections.abc import Callable
from contextlib import closing
from http.client import HTTPConnection, HTTPResponse
from typing import Any
from urllib.parse import urlsplit

from dynamo_client import BatchGet, BatchPut, Client, Value

ROUNDS = 5
client = Client(sys.argv[1], timeout=60)
connection = HTTPConnection(urlsplit(sys.argv[1]).netloc)


def request(method: str, target: str, body: str | None = None) -> HTTPResponse:
    connection.request(method, target, body, {"content-type": "application/x-ndjson"} if body else {})
    return connection.getresponse()


def bare_batch(items: list[dict[str, str]]) -> list[Any]:
    results: list[Any] = []
    for i in range(0, len(items), 1000):
        response = request("POST", "/v1/kv/cpu?timeout=30s", "\n".join(map(json.dumps, items[i : i + 1000])))
        results += map(json.loads, response.read().splitlines())
    return results


def size_of(value: Value | None) -> int:
    return len(value.data) if value else 0


def wire_size_of(wire: dict[str, str]) -> int:
    return len(b64decode(wire.get("value_base64", "")))


class Calls:
    """Each call has a form with the client and one without. Both return the number of bytes in the values."""

    def __init__(self, count: int, size: int) -> None:
        self.prefix, self.value = f"{size}-", b"x" * size
        self.keys = [f"{self.prefix}{i}" for i in range(count)]

    def puts(self) -> int:
        return len(client.batch("cpu", [BatchPut(key, self.value) for key in self.keys])) * len(self.value)

    def bare_puts(self) -> int:
        items = [{"op": "put", "key": k, "value_base64": b64encode(self.value).decode()} for k in self.keys]
        return sum(len(self.value) for result in bare_batch(items) if result["status"] == 204)

    def gets(self) -> int:
        return sum(size_of(result.value) for result in client.batch("cpu", map(BatchGet, self.keys)))

    def bare_gets(self) -> int:
        return sum(map(wire_size_of, bare_batch([{"op": "get", "key": key} for key in self.keys])))

    def scan(self) -> int:
        return sum(size_of(value) for _, value in client.scan("cpu", prefix=self.prefix, values=True))

    def bare_scan(self) -> int:
        size, after = 0, ""
        while after is not None:
            page = json.load(request("GET", f"/v1/kv/cpu?values=true&prefix={self.prefix}&after={after}"))
            size, after = size + sum(map(wire_size_of, page["keys"])), page["next"]
        return size

    def watch(self) -> int:
        size = 0
        with closing(client.watch("cpu", prefix=self.prefix, values=True, snapshot=True)) as events:
            while (event := next(events)).type != "ready":
                size += size_of(event.value)
        return size

    def bare_watch(self) -> int:
        size, target = 0, f"/v1/watch/cpu?values=true&snapshot=true&prefix={self.prefix}"
        with closing(connection):
            connection.request("GET", target, headers={"accept": "text/event-stream"})
            lines = connection.getresponse()
            while (line := next(lines)) != b"event: ready\n":
                size += wire_size_of(json.loads(line[6:])) if line.startswith(b"data: ") else 0
        return size


def cpu_ms(call: Callable[[], int], want_bytes: int) -> float:
    start = time.process_time()
    if (size := call()) != want_bytes:
        sys.exit(f"got {size} of {want_bytes} bytes")
    return 1000 * (time.process_time() - start)


client.put_keyspace("cpu", conflict="lww", durability="buffered")
for count, size in (8, 1_000_000), (400, 20_000), (2000, 100):
    calls = Calls(count, size)
    for name in "puts", "gets", "scan", "watch":
        forms = getattr(calls, name), getattr(calls, f"bare_{name}")
        ours, bare = (min(cpu_ms(form, count * size) for _ in range(ROUNDS)) for form in forms)
        figures = f"{ours:.0f} ms, bare {bare:.0f} ms, ratio {ours / bare:.1f}"
        print(f"{count} values of {size} bytes, {name}: {figures}")
