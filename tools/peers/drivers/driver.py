"""Makes the calls of "peers incidents" with the Python client. ../measure/driver.go has the protocol.

Usage: driver.py python|python-asyncio ENDPOINT...
"""

import asyncio
import json
import sys
from collections.abc import Awaitable
from concurrent.futures import ThreadPoolExecutor
from typing import TypedDict

from dynamo_client import AsyncClient, Client, Value, WriteResult

# The blocking client has a thread for each call in progress.
MAX_THREADS = 1000

Result = Value | WriteResult


class Call(TypedDict):
    id: int
    kind: str
    keyspace: str
    key: str
    value: str
    etag: str


def add_apple(current: Value) -> str:
    cart = current.json()
    cart["items"]["apple"] += 1
    return json.dumps(cart)


def send(client: Client | AsyncClient, call: Call) -> Result | Awaitable[Result]:
    keyspace, key = call["keyspace"], call["key"]
    match call["kind"]:
        case "get":
            return client.get(keyspace, key)
        case "put":
            return client.put(keyspace, key, call["value"])
        case "compare-and-set":
            return client.compare_and_set(keyspace, key, call["etag"], call["value"])
        case "update":
            return client.update(keyspace, key, add_apple)
        case "operation":
            return client.apply(keyspace, key, {"add": {"apple": 1}})
    raise ValueError(f"unknown kind of call: {call['kind']}")


async def answer(client: Client | AsyncClient, call: Call) -> None:
    reply: dict[str, object] = {"id": call["id"]}
    try:
        if isinstance(client, Client):
            sent = await asyncio.to_thread(send, client, call)
        else:
            sent = send(client, call)
        result = await sent if isinstance(sent, Awaitable) else sent
        reply.update(etag=result.etag, inexact=result.inexact, found=getattr(result, "found", False))
    except Exception as error:
        reply.update(error=repr(error), code=getattr(error, "code", None))
    print(json.dumps(reply), flush=True)


async def main(name: str, endpoints: list[str]) -> None:
    client = AsyncClient(endpoints) if name == "python-asyncio" else Client(endpoints)
    loop = asyncio.get_running_loop()
    loop.set_default_executor(ThreadPoolExecutor(MAX_THREADS))
    lines = asyncio.StreamReader()
    await loop.connect_read_pipe(lambda: asyncio.StreamReaderProtocol(lines), sys.stdin)
    tasks: set[asyncio.Task[None]] = set()  # the loop keeps only weak references
    async for line in lines:
        task = asyncio.create_task(answer(client, json.loads(line)))
        tasks.add(task)
        task.add_done_callback(tasks.discard)


if __name__ == "__main__":
    asyncio.run(main(sys.argv[1], sys.argv[2:]))
