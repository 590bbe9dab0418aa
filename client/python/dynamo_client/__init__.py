"""Client for the dynamo key-value store."""

from ._client import Client, Quorum
from ._errors import ConflictError, DynamoError, UndecidedError
from ._value import Entry, Sibling, Value, WriteResult
from ._watch import Event

__all__ = [
    "Client",
    "ConflictError",
    "DynamoError",
    "Entry",
    "Event",
    "Quorum",
    "Sibling",
    "UndecidedError",
    "Value",
    "WriteResult",
]
