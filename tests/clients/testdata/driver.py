"""Runs the commands of the conformance scenario, one per line. driver_test.go describes them.

Usage: driver.py python|asyncio TOKEN ENDPOINT...
"""

import asyncio
import inspect
import json
import re
import sys
import time
from concurrent.futures import ThreadPoolExecutor

from dynamo_client import (
    AsyncClient,
    BatchApply,
    BatchDelete,
    BatchError,
    BatchGet,
    BatchPut,
    Client,
    DynamoError,
    SampleOperation,
    TrySibling,
)


class Awaitable:
    """Gives a blocking client the interface of AsyncClient. Its calls still block."""

    def __init__(self, *args, **options):
        self.client = Client(*args, **options)

    def __getattr__(self, name):
        method = getattr(self.client, name)

        async def call(*args, **options):
            return method(*args, **options)

        async def iterate(*args, **options):
            for element in method(*args, **options):
                yield element

        return iterate if inspect.isgeneratorfunction(method) else call


def texts(siblings):
    return sorted(sibling.data.decode() for sibling in siblings)


def describe(value):
    return {
        "found": value.found,
        "value": value.text() if value.found and not value.siblings else None,
        "siblings": texts(value.siblings),
        "type": value.content_type,
        "valueInexact": value.inexact,
        "etag": value.etag,
        "meta": value.meta,
        "hoursLeft": value.expires and round((value.expires.timestamp() - time.time()) / 3600),
    }


def describe_write(result):
    marks = {"inexact": result.inexact, "deferred": result.deferred}
    return {"replayed": result.replayed, **marks, **(describe(result.value) if result.value else {})}


def error_code(error):
    return "undecided" if error.maybe_stored and error.code != "retry_too_late" else error.code


def first_attempt(command: dict) -> dict[str, float]:
    return {"first_attempt": time.time() - command["age"]} if "age" in command else {}


def attributes(command):
    return {"content_type": command.get("type"), "ttl": command.get("ttl"), "meta": command.get("meta")}


def batch_item(item):
    key = b"\xff" if item["key"] == "binary" else item["key"]
    write = {"context": item.get("rawContext"), "idempotency_key": item.get("idempotencyKey")}
    match item["op"]:
        case "get":
            return BatchGet(key)
        case "delete":
            return BatchDelete(key, **write)
        case "put":
            return BatchPut(key, item.get("value", ""), **write, **attributes(item))
        case "apply":
            return BatchApply(key, json.loads(item["value"]), **write, **attributes(item))


async def batch(client, keyspace, command, sloppy):
    options = {"idempotency_key": command.get("idempotencyKey"), "no_retry": command.get("noRetry", False)}
    options |= first_attempt(command)
    outcome = {"results": [], "failed": False, "maybeStored": False}
    try:
        results = await client.batch(keyspace, map(batch_item, command["items"]), sloppy=sloppy, **options)
    except BatchError as error:
        results = error.results
        outcome |= {"failed": True, "maybeStored": error.maybe_stored}
    for result in results:
        text = "replayed" if result.replayed else "ok"
        if result.error:
            text = error_code(result.error)
        elif result.value:
            outcome |= describe(result.value)
            text = "=" + (outcome["value"] or "")
        outcome["results"].append(text)
    return outcome


class Driver:
    def __init__(self, mode, token, *endpoints):
        self.blocking, self.token, self.endpoints = mode == "python", token, endpoints
        self.new_client = Awaitable if self.blocking else AsyncClient
        self.tokens, self.fail_token = 0, False
        new_token = self.new_token if self.blocking else self.new_token_later
        if len(endpoints) == 1:
            self.client = self.new_client(endpoints, token=token)
        else:
            self.client = self.new_client(endpoints, token=new_token, timeout=120, retry_timeout=120)
        self.context = self.etag = self.last_error = self.events = self.uploaded = None
        self.calls = 0
        self.mirror = {}

    def new_token(self):
        if self.fail_token:
            raise OSError("the login service is down")
        self.tokens += 1
        return f"{self.token}#{self.tokens}"

    async def new_token_later(self):
        await asyncio.sleep(0)
        return self.new_token()

    def increment(self, value):
        self.calls += 1
        return json.dumps({"n": value.json()["n"] + 1 if value.found else 1}, separators=(",", ":"))

    async def increment_later(self, value):
        await asyncio.sleep(0)
        return self.increment(value)

    async def watch(self, keyspace, command):
        if command.get("new"):
            if self.events:
                await self.events.aclose()
            self.events = self.client.watch(keyspace, keys=command.get("keys"), snapshot=True, values=True)
            self.mirror.clear()
        resets = 0
        async for event in self.events:
            if event.type == "reset":
                resets += 1
                self.mirror.clear()
            elif event.deleted:
                self.mirror.pop(event.key, None)
            elif event.type == "change":
                self.mirror[event.key] = describe(event.value)["value"]
            if event.cursor and self.mirror == command["until"]:
                return {"resets": resets}

    async def run(self, command):
        if not (via := command.get("via")):
            return await self.run_with(self.client, command)
        limits = {"timeout": 0.5, "long_timeout": 120 if via == "slow" else 0.5, "retry_timeout": 0}
        client = self.new_client(f"{self.endpoints[0]}/{via}", token=self.token, **limits)
        try:
            return await self.run_with(client, command)
        finally:
            await client.close()

    async def run_with(self, client, command):
        ks, key, value = map(command.get, ("ks", "key", "value"))
        context = command.get("context") and self.context
        if_match = command.get("ifMatch") and self.etag
        sloppy = False if command.get("strict") else None
        options = {**attributes(command), **first_attempt(command), "sloppy": sloppy}
        match command["op"]:
            case "get":
                read = await client.get(ks, key, sloppy=sloppy)
                self.context, self.etag = read.context, read.etag
                return describe(read)
            case "put":
                options |= {"context": context, "idempotency_key": command.get("idempotencyKey")}
                options["replace"] = "replace" in command
                options["if_match"] = if_match
                result = await client.put(ks, key, value, if_absent="ifAbsent" in command, **options)
            case "create":
                result = await client.create(ks, key, value)
            case "cas":
                result = await client.compare_and_set(ks, key, self.etag, value)
            case "delete":
                result = await client.delete(ks, key, context=context, if_match=if_match, sloppy=sloppy)
            case "apply" | "patch" as op:
                result = await getattr(client, op)(ks, key, json.loads(value), return_value=True, **options)
            case "change":
                result = await client.apply_change(
                    ks, key, command["base"], value, return_value=True, **options
                )
            case "retry":
                result = self.last_error.retry() if self.blocking else await self.last_error.retry()
            case "update":
                merge = command.get("merge") and (lambda siblings: max(texts(siblings)))
                change = self.increment if self.blocking else self.increment_later
                options["idempotency_key"] = command.get("idempotencyKey")
                result = await client.update(ks, key, change, merge=merge, **options)
            case "scan":
                marks = [""]
                scan = client.scan(ks, values=True, page_size=2, sloppy=sloppy, on_inexact=marks.append)
                entries = [entry async for entry in scan]
                return {
                    "entries": [f"{k}={v.text()}" for k, v in entries],
                    "scanInexact": marks[-1],
                    "markedEntries": sum(bool(entry.inexact) for entry in entries),
                }
            case "watch":
                return await self.watch(ks, command)
            case "batch":
                return await batch(client, ks, command, sloppy)
            case _:
                return await self.run_admin(client, command) or {}
        return describe_write(result)

    async def run_admin(self, client, command):
        op, ks, values = command["op"], command["ks"], command.get("values", [])
        call = getattr(client, re.sub("[A-Z]", lambda letter: "_" + letter[0].lower(), op))
        candidate = self.uploaded if command.get("candidate") else None
        match op:
            case "keyspaces":
                return {"listed": any(keyspace["name"] == ks for keyspace in await call())}
            case "trash":
                return {"listed": any(keyspace["name"] == ks for keyspace in (await call())["keyspaces"])}
            case "uploadResolver":
                names = ("rules", "script", "module", "config", "builtin", "check", "candidate")
                options = {name: command[name] for name in names if name in command}
                operations = [SampleOperation(command["value"])] if "value" in command else []
                response = await call(ks, samples=values, operations=operations, **options)
                self.uploaded = response["sha256"]
                return response
            case "resolverSource":
                return await call(ks, version=command["version"])
            case "rollbackResolver":
                return await call(ks, command["version"])
            case "startShadow":
                return await call(ks, self.uploaded)
            case "promoteResolver":
                return await call(ks, candidate=candidate, check=command.get("check"))
            case "checkResolver":
                return await call(ks, values, candidate=candidate)
            case "tryResolver":
                ancestor = TrySibling(command["base"])
                merged = await call(ks, map(TrySibling, values), ancestor=ancestor, candidate=candidate)
                return {"value": merged["value"].decode()}
        return await call(ks, **command.get("options", {}))

    async def run_concurrently(self, command, times):
        if not self.blocking or times == 1:
            return await asyncio.gather(*(self.run(command) for _ in range(times)))
        with ThreadPoolExecutor(times) as pool:
            return list(pool.map(lambda _: asyncio.run(self.run(command)), range(times)))

    async def serve(self):
        for line in sys.stdin.buffer:
            command = json.loads(line)
            self.calls = 0
            self.fail_token, tokens_before = command.get("failToken"), self.tokens
            try:
                result, *_ = await self.run_concurrently(command, command.get("times", 1))
            except DynamoError as error:
                self.last_error = error
                result = {"error": error_code(error), "message": str(error)}
            print(
                json.dumps({**result, "calls": self.calls, "tokens": self.tokens - tokens_before}), flush=True
            )


if __name__ == "__main__":
    asyncio.run(Driver(*sys.argv[1:]).serve())
