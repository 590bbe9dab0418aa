"""Restores the digits of unchanged fractions. client/js/src/numbers.ts explains the steps."""

import json
import math
import re
from collections.abc import Callable, Hashable, Iterable
from dataclasses import dataclass, field

_NUMBER = re.compile(r"(?:^|[:,\[])\s*(-?[0-9]+(?:\.[0-9]+)?(?:[eE][+-]?[0-9]+)?)")
_FRACTION = re.compile(r"-?[0-9]+[.eE]")
_LONG = re.compile(r"[0-9][0-9.]{15}")
_TOKEN = re.compile(r'[{}\[\]]|"[^"\\]*(?:\\.[^"\\]*)*"|[^\s,:{}\[\]"]+')
_ID_FIELDS = ("id", "_id", "uuid", "key")


@dataclass(eq=False, slots=True)
class _Part:
    """A part of a JSON text. Parts that Python parses to the same value have the same value_id."""

    name: str
    kind: str
    start: int
    fraction: str = ""
    value_id: int = 0
    children: list["_Part"] = field(default_factory=list)
    counterpart: "_Part | None" = None

    def as_field(self) -> tuple[str, int]:
        return self.name, self.value_id


def with_original_numbers(original: bytes, edited: bytes) -> bytes:
    """Returns edited, in which each fraction that is unchanged since original has its original digits."""
    try:
        old = original.decode("utf-8-sig")
        if not any(_FRACTION.match(m[1]) and m[1] != _spell(m[1]) for m in _NUMBER.finditer(old)):
            return edited
        new = edited.decode()
        json.loads(new)
    except ValueError:
        return edited  # it is not JSON
    ids: dict[Hashable, int] = {}
    after = _parse(new, ids)
    _Pairing().pair_parts(_parse(old, ids), after)
    pieces, end = [], 0
    for part in after:
        # A number in another spelling than Python's is the caller's own.
        if part.fraction and part.counterpart and part.fraction == _spell(part.fraction):
            pieces += [new[end : part.start], part.counterpart.fraction]
            end = part.start + len(part.fraction)
    return "".join([*pieces, new[end:]]).encode()


def _spell(fraction: str) -> str:
    return repr(float(fraction))


def _parse(text: str, ids: dict[Hashable, int]) -> list[_Part]:
    parts: list[_Part] = []
    parents: list[_Part] = []
    name: str | None = None
    for match in _TOKEN.finditer(text):
        token, kind = match[0], match[0][0]
        if kind in "}]":
            part = parents.pop()
            fields = [child.as_field() for child in part.children]
            part.value_id = ids.setdefault(frozenset(fields) if kind == "}" else tuple(fields), len(ids))
            continue
        if kind == '"' and name is None and parents and parents[-1].kind == "{":
            name = json.loads(token)
            continue
        part, name = _Part(name or "", kind, match.start()), None
        parts.append(part)
        if parents:
            parents[-1].children.append(part)
        if kind in "{[":
            parents.append(part)
            continue
        if _FRACTION.match(token):
            part.fraction, token = token, _spell(token)
        part.value_id = ids.setdefault(kind + json.loads(token) if kind == '"' else token, len(ids))
    return parts


def _unpaired(parts: Iterable[_Part]) -> list[_Part]:
    return [part for part in parts if not part.counterpart]


class _Pairing:
    """Sets the counterparts."""

    def __init__(self) -> None:
        self._pending: list[tuple[_Part, _Part]] = []

    def pair_parts(self, before: list[_Part], after: list[_Part]) -> None:
        self._pair(before[0], after[0])
        self._descend()
        self._pair_entries(*(_unpaired(p for p in parts if p.kind in "{[") for parts in (before, after)))
        self._descend()
        fractions = [part for part in after if part.fraction]
        self._pair_by(_Part.as_field, before, fractions)
        self._pair_by(
            lambda part: part.value_id, [part for part in before if _LONG.search(part.fraction)], fractions
        )

    def _pair(self, original: _Part, edited: _Part) -> None:
        is_container = original.kind in "{["
        fits = original.kind == edited.kind if is_container else original.value_id == edited.value_id
        if fits and not original.counterpart and not edited.counterpart:
            original.counterpart, edited.counterpart = edited, original
            if is_container:
                self._pending.append((original, edited))

    def _descend(self) -> None:
        while self._pending:
            original, edited = self._pending.pop()
            if original.kind == "[":
                self._pair_entries(original.children, edited.children)
            else:
                self._pair_by(lambda part: part.name, original.children, edited.children)

    def _pair_by(self, key_of: Callable[[_Part], Hashable], before: list[_Part], after: list[_Part]) -> None:
        stacks: dict[Hashable, list[_Part]] = {}
        for part in reversed(_unpaired(before)):
            stacks.setdefault(key_of(part), []).append(part)
        for part in _unpaired(after):
            if stack := stacks.get(key_of(part)):
                self._pair(stack.pop(), part)

    def _pair_entries(self, before: list[_Part], after: list[_Part]) -> None:
        for step in 1, -1:
            for original, edited in zip(before[::step], after[::step], strict=False):
                if original.value_id != edited.value_id:
                    break
                self._pair(original, edited)
        self._pair_by(lambda part: part.value_id, before, after)

        owners: dict[tuple[str, int], _Part | None] = {}
        for entry in _unpaired(before):
            for child in entry.children:
                owners[child.as_field()] = None if child.as_field() in owners else entry
        for entry in _unpaired(after):
            votes: dict[_Part, float] = {}
            for child in entry.children:
                owner = owners.get(child.as_field())
                if owner and not owner.counterpart:
                    weight = math.inf if child.name.lower() in _ID_FIELDS else 2 if child.kind == '"' else 1
                    votes[owner] = votes.get(owner, 0) + weight
            if votes:
                self._pair(max(votes, key=votes.__getitem__), entry)
