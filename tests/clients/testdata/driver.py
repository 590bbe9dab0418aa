"""Runs the commands of the conformance scenario, one per line. driver_test.go describes them."""

import json
import sys
import time
from concurrent.futures import ThreadPoolExecutor

from dynamo_client import Client, DynamoError


def texts(siblings):
    return sorted(sibling.data.decode() for sibling in siblings)


def describe(value):
    return {
        "found": value.found,
        "value": value.text() if value.found and not value.siblings else None,
        "siblings": texts(value.siblings),
        "type": value.content_type,
        "meta": value.meta,
        "hoursLeft": value.expires and round((value.expires.timestamp() - time.time()) / 3600),
    }


def describe_write(result):
    return {"replayed": result.replayed, **(describe(result.value) if result.value else {})}


class Driver:
    def __init__(self, token, *endpoints):
        self.client = Client(endpoints, token=token, timeout=120, retry_timeout=120)
        self.context = self.etag = self.last_error = self.events = None
        self.calls = 0
        self.mirror = {}

    def increment(self, value):
        self.calls += 1
        return json.dumps({"n": value.json()["n"] + 1 if value.found else 1}, separators=(",", ":"))

    def watch(self, keyspace, until):
        self.events = self.events or self.client.watch(keyspace, snapshot=True, values=True)
        resets = 0
        for event in self.events:
            if event.type == "reset":
                resets += 1
                self.mirror.clear()
            elif event.deleted:
                self.mirror.pop(event.key, None)
            elif event.type == "change":
                self.mirror[event.key] = describe(event.value)["value"]
            if event.cursor and self.mirror == until:
                return {"resets": resets}

    def run(self, command):
        client = self.client
        ks, key, value = map(command.get, ("ks", "key", "value"))
        context = command.get("context") and self.context
        options = {
            "content_type": command.get("type"),
            "ttl": command.get("ttl"),
            "meta": command.get("meta"),
        }
        match command["op"]:
            case "get":
                read = client.get(ks, key)
                self.context, self.etag = read.context, read.etag
                return describe(read)
            case "put":
                options |= {"context": context, "idempotency_key": command.get("idempotencyKey")}
                return describe_write(client.put(ks, key, value, if_absent="ifAbsent" in command, **options))
            case "create":
                return describe_write(client.create(ks, key, value))
            case "cas":
                return describe_write(client.compare_and_set(ks, key, self.etag, value))
            case "delete":
                client.delete(ks, key, context=context)
            case "apply" | "patch" as op:
                result = getattr(client, op)(ks, key, json.loads(value), return_value=True, **options)
                return describe_write(result)
            case "change":
                result = client.apply_change(ks, key, command["base"], value, return_value=True, **options)
                return describe_write(result)
            case "retry":
                self.last_error.retry()
            case "update":
                merge = command.get("merge") and (lambda siblings: max(texts(siblings)))
                client.update(ks, key, self.increment, merge=merge, **options)
            case "scan":
                return {"entries": [f"{k}={v.text()}" for k, v in client.scan(ks, values=True, page_size=2)]}
            case "watch":
                return self.watch(ks, command["until"])
            case op:
                raise ValueError(f"unknown command {op}")
        return {}

    def serve(self):
        for line in sys.stdin.buffer:
            command = json.loads(line)
            times = command.get("times", 1)
            self.calls = 0
            try:
                with ThreadPoolExecutor(times) as pool:
                    result, *_ = pool.map(self.run, [command] * times)
            except DynamoError as error:
                self.last_error = error
                result = {"error": error.code, "message": str(error)}
            print(json.dumps({**result, "calls": self.calls}), flush=True)


if __name__ == "__main__":
    Driver(*sys.argv[1:]).serve()
