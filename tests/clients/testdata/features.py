"""Runs the jobs of TestFeatureTime in tests/costs, one per line. Usage: features.py ENDPOINT"""

import json
import sys
from itertools import takewhile
from pathlib import Path

from dynamo_client import BatchGet, BatchPut, Client, Value

JSON = "application/json"
client = Client([sys.argv[1]], timeout=120)


def change_digit(value: Value) -> bytes:
    return b"%s%d%s" % (value.data[:6], (value.data[6] + 1) % 10, value.data[7:])


def run(feature: str, keyspace: str, key: str, keys: int, value: bytes) -> None:
    match feature:
        case "get":
            client.get(keyspace, key)
        case "put":
            client.put(keyspace, key, value, content_type=JSON)
        case "put, delete":
            client.put(keyspace, key, value, content_type=JSON)
            client.delete(keyspace, key)
        case "create, compare-and-set":
            etag = client.create(keyspace, key, value, content_type=JSON).etag
            client.compare_and_set(keyspace, key, etag, value, content_type=JSON)
        case "update":
            client.update(keyspace, key, change_digit, content_type=JSON)
        case "operation":
            client.apply(keyspace, key, {"add": {"n": 1}})
        case "local operation":
            client.apply(keyspace, key, {"add": {"n": 1}}, w="local")
        case "patch of all fields":
            client.patch(keyspace, key, b"{" + value.partition(b",")[2])
        case "batch of puts":
            client.batch(keyspace, (BatchPut(f"{key}{i}", value, content_type=JSON) for i in range(keys)))
        case "batch of gets":
            client.batch(keyspace, (BatchGet(f"{key}{i}") for i in range(keys)))
        case "list" | "scan":
            assert sum(1 for _ in client.scan(keyspace, values=feature == "scan")) == keys
        case "watch from a snapshot":
            events = client.watch(keyspace, snapshot=True, values=True)
            assert sum(1 for _ in takewhile(lambda event: event.type != "ready", events)) == keys
        case _:
            raise ValueError(feature)


for line in sys.stdin:
    turn = json.loads(line)
    content = Path(turn["File"]).read_bytes()
    for job in turn["Jobs"]:
        run(turn["Feature"], job["Keyspace"], job["Key"], job["Keys"], content)
    print(flush=True)
