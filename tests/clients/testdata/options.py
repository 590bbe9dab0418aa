"""Makes each kind of write with all options of the Python client, for options_test.go."""

import sys
import time
from typing import Any

from dynamo_client import BatchApply, BatchDelete, BatchItem, BatchPut, Client

Options = dict[str, Any]

IDENTITY: Options = {"context": "AgAA", "idempotency_key": "job"}
MATCH: Options = {"if_match": '"1"'}
ABSENT: Options = {"if_absent": True}
META = {"a": "b"}

with Client([sys.argv[1]]) as client:
    for condition in MATCH, ABSENT, Options():
        write: Options = {**IDENTITY, **condition, "first_attempt": time.time()}
        put: Options = {**write, "ttl": 3600, "meta": META}
        operation: Options = {**put, "if_exists": condition is not ABSENT}
        client.delete("ks", "k", **write)
        client.put("ks", "k", "{}", **put)
        client.apply("ks", "k", {}, **operation)
        client.patch("ks", "k", {}, **operation)
        client.apply_change("ks", "k", "{}", "{}", **operation)
    client.put("ks", "k", "{}", replace=True)
    client.update("ks", "k", lambda _: "1")

    items: list[BatchItem] = []
    for condition, deadline in (MATCH, {"ttl": 3600.0}), (ABSENT, {"expires": time.time() + 3600}):
        put = {**IDENTITY, **condition, **deadline, "meta": META}
        items += [
            BatchPut("k", "{}", replace=True, **put),
            BatchApply("k", {}, if_exists=condition is not ABSENT, **put),
            BatchDelete("k", **IDENTITY, **condition),
        ]
    client.batch("ks", items, idempotency_key="job", first_attempt=time.time())
