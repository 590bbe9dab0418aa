"""The program of BenchmarkSharedTurns.

It prints the updates a second with shared turns, and with a turn for each.

Usage: turns.py threads|asyncio ENDPOINT...
"""

import asyncio
import sys
import threading
import time
import uuid
from concurrent.futures import ThreadPoolExecutor
from contextlib import nullcontext

from dynamo_client import AsyncClient, Client, Value

CALLERS = 32
UPDATES_PER_CALLER = 4
ROUNDS = 3
KEY = str(uuid.uuid4())


def increment(current: Value) -> str:
    return str(current.json() + 1 if current.found else 1)


async def in_threads(client: Client, is_alone: bool) -> None:
    lock = threading.Lock() if is_alone else nullcontext()

    def call(_caller: int) -> None:
        for _ in range(UPDATES_PER_CALLER):
            with lock:
                client.update("plain", KEY, increment)

    with ThreadPoolExecutor(CALLERS) as pool:
        list(pool.map(call, range(CALLERS)))


async def in_tasks(client: AsyncClient, is_alone: bool) -> None:
    lock = asyncio.Lock() if is_alone else nullcontext()

    async def call() -> None:
        for _ in range(UPDATES_PER_CALLER):
            async with lock:
                await client.update("plain", KEY, increment)

    await asyncio.gather(*(call() for _ in range(CALLERS)))


async def main(kind: str, endpoints: list[str]) -> None:
    client, async_client = Client(endpoints), AsyncClient(endpoints)
    client.update("plain", KEY, increment)
    seconds = {False: 0.0, True: 0.0}
    for is_alone in [False, True] * ROUNDS:
        started = time.monotonic()
        await (in_threads(client, is_alone) if kind == "threads" else in_tasks(async_client, is_alone))
        seconds[is_alone] += time.monotonic() - started
    updates = ROUNDS * CALLERS * UPDATES_PER_CALLER
    assert client.get("plain", KEY).json() == 1 + 2 * updates
    print(updates / seconds[False], updates / seconds[True])


if __name__ == "__main__":
    asyncio.run(main(sys.argv[1], sys.argv[2:]))
