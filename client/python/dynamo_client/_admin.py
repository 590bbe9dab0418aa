"""The calls for keyspaces and resolvers."""

from __future__ import annotations

import json
from base64 import b64decode
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass
from datetime import datetime
from time import monotonic
from typing import TYPE_CHECKING, Any, Literal, cast

from ._documents import (
    KeyspaceInfo,
    KeyspaceOptions,
    ResolverCheck,
    ResolverRelease,
    ResolverSource,
    ResolverStatus,
    ResolverUpload,
    ResolverVersion,
    ShadowStart,
    ShadowStatus,
    Trash,
    TryResult,
)
from ._encoding import Body, encode_operation, encode_ttl, to_base64, to_bytes, to_json
from ._endpoint import Query, Request
from ._errors import DynamoError
from ._idempotency import random_key
from ._notice import Notice
from ._transport import Transport
from ._value import Sibling

if TYPE_CHECKING:
    from typing_extensions import Unpack

CheckMode = Literal["strict", "samples", "same", "warn", "off"]

_JSON = {"content-type": "application/json"}

# The seconds for which a call waits for nodes to compile a module.
_MAX_COMPILE_WAIT = 300.0
# The pause is short, because the node has already waited for as long as one request may.
_COMPILE_PAUSE = 0.2


@dataclass(frozen=True)
class TrySibling:
    """An input of try_resolver, which also takes the siblings of a read."""

    data: Body = b""
    content_type: str | None = None
    time: datetime | None = None
    deleted: bool = False


@dataclass(frozen=True)
class SampleOperation:
    """An operation on which an upload tests the resolver."""

    operation: object
    content_type: str = "application/json"


class AdminCalls:
    """A change is not sent again if it may have taken effect. Its error then has maybe_stored."""

    def __init__(self, transport: Transport) -> None:
        self._transport = transport

    async def keyspaces(self) -> list[KeyspaceInfo]:
        """Returns the keyspaces that the token may use, sorted by name."""
        return cast(list[KeyspaceInfo], (await self._json(Request("GET", ["keyspaces"])))["keyspaces"])

    async def keyspace(self, name: str) -> KeyspaceInfo:
        """Returns the options of a keyspace, or fails with keyspace_unknown."""
        return cast(KeyspaceInfo, await self._json(Request("GET", _path(name))))

    async def put_keyspace(self, name: str, **options: Unpack[KeyspaceOptions]) -> KeyspaceInfo:
        """Creates a keyspace, or changes the given options of an existing one."""
        return await self._put_keyspace(name, options, {})

    async def create_keyspace(self, name: str, **options: Unpack[KeyspaceOptions]) -> KeyspaceInfo:
        """Creates a keyspace. If it exists, the call fails with precondition_failed."""
        return await self._put_keyspace(name, options, {"if-none-match": "*"})

    async def update_keyspace(self, name: str, **options: Unpack[KeyspaceOptions]) -> KeyspaceInfo:
        """Changes the given options of a keyspace. A missing one fails with precondition_failed."""
        return await self._put_keyspace(name, options, {"if-match": "*"})

    async def delete_keyspace(self, name: str) -> None:
        """Moves a keyspace to the trash."""
        await self._transport.call(Request("DELETE", _path(name)))

    async def purge_keyspace(self, name: str, *, generation: int | None = None) -> None:
        """Deletes a keyspace permanently, also if it is in the trash, where generation can select it."""
        await self._transport.call(Request("DELETE", _path(name), {"purge": True, "generation": generation}))

    async def undelete_keyspace(
        self, name: str, *, generation: int | None = None, accept_data_loss: bool = False
    ) -> KeyspaceInfo:
        """Restores a keyspace from the trash, by default the most recently deleted one of this name.

        accept_data_loss restores the remaining data although nodes are down or disks were lost.
        """
        query = {"generation": generation, "accept_data_loss": accept_data_loss}
        return cast(KeyspaceInfo, await self._json(Request("POST", _path(name, "undelete"), query)))

    async def trash(self) -> Trash:
        """Returns the deleted keyspaces that can be restored."""
        return cast(Trash, await self._json(Request("GET", ["trash"])))

    async def upload_resolver(
        self,
        keyspace: str,
        *,
        rules: Body | Mapping[str, object] | None = None,
        script: Body | None = None,
        module: bytes | None = None,
        builtin: str | None = None,
        config: Body | None = None,
        samples: Iterable[Body] = (),
        operations: Iterable[SampleOperation] = (),
        check: CheckMode | None = None,
        candidate: bool = False,
        retry: bool = False,
    ) -> ResolverUpload:
        """Tests a resolver against the merge laws and activates it. Pass one of the first four options.

        Args:
            rules: Merge rules, as YAML or JSON text or as a dict.
            script: A JavaScript module.
            module: A WebAssembly module.
            builtin: The name of a built-in resolver, such as "cart". It takes no config or samples.
            config: The configuration of module.
            samples: Additional values for the law check. They are not stored.
            operations: Additional operations for the law check.
            check: The mode of the law check; default "strict".
            candidate: Stores the resolver for a shadow test or a promotion, and keeps the active version.
            retry: Compiles a module that exceeded the compiler's limits before.
        """
        sources = {
            "application/yaml": None if rules is None else encode_operation(rules),
            "text/javascript": script,
            "application/wasm": module,
        }
        parts = [("module", media, to_bytes(data)) for media, data in sources.items() if data is not None]
        if len(parts) != (0 if builtin else 1):
            raise TypeError("an upload needs exactly one of rules, script, module and builtin")
        if config is not None:
            parts.append(("config", "application/octet-stream", to_bytes(config)))
        parts += [("sample", "application/octet-stream", sample) for sample in _sample_bytes(samples)]
        parts += [("operation", op.content_type, encode_operation(op.operation)) for op in operations]
        if builtin and parts:
            raise TypeError("a built-in resolver takes no config, samples or operations")
        content_type, body = _encode_parts(parts)
        query: Query = {"builtin": builtin or None, "check": check, "activate": not candidate, "retry": retry}
        request = Request("PUT", _path(keyspace, "resolver"), query, {"content-type": content_type}, body)
        return cast(ResolverUpload, await self._json(request))

    async def resolver_status(self, keyspace: str) -> ResolverStatus:
        """Returns the versions of a keyspace's resolver, and the responding node's statistics."""
        return cast(ResolverStatus, await self._json(Request("GET", _path(keyspace, "resolver"))))

    async def resolver_source(self, keyspace: str, *, version: int | None = None) -> ResolverSource:
        """Returns the rules, the script or the module of a version, by default the active one."""
        request = Request("GET", _path(keyspace, "resolver", "source"), {"version": version})
        return cast(ResolverSource, await self._json(request))

    async def rollback_resolver(self, keyspace: str, version: int) -> ResolverVersion:
        """Activates an earlier version again, under a new number."""
        return cast(ResolverVersion, await self._post(keyspace, "rollback", {}, {"version": version}))

    async def remove_resolver(self, keyspace: str) -> None:
        """Deactivates the resolver, so that reads return siblings. The versions are kept."""
        await self._transport.call(Request("DELETE", _path(keyspace, "resolver")))

    async def release_resolver(self, keyspace: str) -> ResolverRelease:
        """Ends the quarantine of the active version on all members."""
        return cast(ResolverRelease, await self._post(keyspace, "release", {}, None))

    async def start_shadow(self, keyspace: str, candidate: str) -> ShadowStart:
        """Makes the nodes run a candidate, given by its SHA-256, beside the active version."""
        return cast(ShadowStart, await self._post(keyspace, "shadow", {}, {"sha256": candidate}))

    async def shadow_status(self, keyspace: str) -> ShadowStatus:
        """Compares the candidate of the shadow test with the active version, or fails with not_found."""
        return cast(ShadowStatus, await self._json(Request("GET", _path(keyspace, "resolver", "shadow"))))

    async def stop_shadow(self, keyspace: str) -> None:
        """Ends the shadow test."""
        await self._transport.call(Request("DELETE", _path(keyspace, "resolver", "shadow")))

    async def promote_resolver(
        self, keyspace: str, *, candidate: str | None = None, check: CheckMode | None = None
    ) -> ResolverUpload:
        """Activates a candidate, given by its SHA-256. The default is that of the shadow test."""
        document = {"sha256": candidate} if candidate else None
        return cast(ResolverUpload, await self._post(keyspace, "promote", {"check": check}, document))

    async def try_resolver(
        self,
        keyspace: str,
        siblings: Iterable[TrySibling | Sibling],
        *,
        ancestor: TrySibling | Sibling | None = None,
        key: str | None = None,
        candidate: str | None = None,
    ) -> TryResult:
        """Merges siblings with the active version or a candidate, and stores nothing.

        Mark the ancestor as deleted if the key had no value.
        """
        merge = {
            "key": key,
            "siblings": [_encode_sibling(sibling) for sibling in siblings],
            "ancestor": ancestor and _encode_sibling(ancestor),
        }
        result = await self._post(keyspace, "try", {"candidate": candidate}, merge, read_only=True)
        if result["status"] == "value":
            result["value"] = b64decode(result.pop("value_base64", ""))
        return cast(TryResult, result)

    async def check_resolver(
        self, keyspace: str, samples: Iterable[Body] = (), *, candidate: str | None = None
    ) -> ResolverCheck:
        """Tests the merge laws of the active version or a candidate on samples and stored values."""
        document = {"samples_base64": [to_base64(sample) for sample in _sample_bytes(samples)]}
        result = await self._post(keyspace, "check", {"candidate": candidate}, document, read_only=True)
        return cast(ResolverCheck, result)

    async def _put_keyspace(
        self, name: str, options: KeyspaceOptions, condition: dict[str, str]
    ) -> KeyspaceInfo:
        ttl = options.get("ttl")
        body = to_json({**options, "ttl": ttl if isinstance(ttl, str) else encode_ttl(ttl)})
        headers = _JSON | condition
        return cast(KeyspaceInfo, await self._json(Request("PUT", _path(name), {}, headers, body)))

    async def _post(
        self,
        keyspace: str,
        action: str,
        query: Query,
        document: Mapping[str, object] | None,
        read_only: bool = False,
    ) -> Any:
        path, body = _path(keyspace, "resolver", action), None if document is None else to_json(document)
        return await self._json(
            Request("POST", path, query, _JSON if body else {}, body, read_only=read_only)
        )

    async def _json(self, request: Request) -> Any:
        body = await self._call_when_compiled(request)
        try:
            return json.loads(body)
        except ValueError as error:
            detail = f"the response to {request.method} {request.target()} is not JSON"
            raise DynamoError("bad_response", detail, 200, request.is_write) from error

    async def _call_when_compiled(self, request: Request) -> bytes:
        """Repeats a request while a node is compiling its module."""
        deadline = monotonic() + _MAX_COMPILE_WAIT
        while True:
            try:
                return await self._transport.call(request)
            except DynamoError as error:
                if not _is_compiling(error) or monotonic() >= deadline:
                    raise
                self._transport.notify(Notice("retry", cause=error))
            await self._transport.network.sleep(_COMPILE_PAUSE)


def _is_compiling(error: DynamoError) -> bool:
    """Returns whether a request has changed nothing, because a node is still compiling its module."""
    is_refused = error.code == "not_ready" and not error.maybe_stored
    return is_refused and "the module is still being compiled" in error.detail


def _path(keyspace: str, *below: str) -> list[str]:
    return ["keyspaces", keyspace, *below]


def _sample_bytes(samples: Iterable[Body]) -> list[bytes]:
    if isinstance(samples, str):  # each character would be a sample
        raise TypeError("samples must be a list of values")
    return [to_bytes(sample) for sample in samples]


def _encode_sibling(sibling: TrySibling | Sibling) -> dict[str, object]:
    return {
        "value_base64": to_base64(sibling.data),
        "content_type": sibling.content_type or "",
        "time_ms": round(sibling.time.timestamp() * 1000) if sibling.time else 0,
        "deleted": sibling.deleted,
    }


def _encode_parts(parts: Sequence[tuple[str, str, bytes]]) -> tuple[str | None, bytes | None]:
    """Returns a content type and a body: those of the only part, or a multipart form."""
    if len(parts) < 2:
        return parts[0][1:] if parts else (None, None)
    boundary, body = random_key(), bytearray()
    for name, content_type, content in parts:
        if not content_type.isprintable():
            raise ValueError(f"invalid content type {content_type!r}")
        body += f'--{boundary}\r\nContent-Disposition: form-data; name="{name}"\r\n'.encode()
        body += f"Content-Type: {content_type}\r\n\r\n".encode() + content + b"\r\n"
    return f"multipart/form-data; boundary={boundary}", bytes(body) + f"--{boundary}--\r\n".encode()
