"""Client for the dynamo key-value store."""

from ._admin import CheckMode, SampleOperation, TrySibling
from ._asyncio import AsyncClient
from ._batch import BatchApply, BatchDelete, BatchError, BatchGet, BatchItem, BatchPut, BatchResult
from ._blocking import Client
from ._documents import (
    KeyspaceInfo,
    KeyspaceOptions,
    ResolverCandidate,
    ResolverCheck,
    ResolverRelease,
    ResolverSource,
    ResolverStatus,
    ResolverUpload,
    ResolverVersion,
    ShadowStart,
    ShadowStatus,
    Trash,
    TrashedKeyspace,
    TryResult,
)
from ._errors import DynamoError, UndecidedError
from ._grant import Grant, sign_token
from ._notice import Notice
from ._options import Quorum
from ._value import ETAG_NO_VALUE, ConflictError, Entry, Sibling, Value, WriteResult
from ._watch import Event

__all__ = [
    "ETAG_NO_VALUE",
    "AsyncClient",
    "BatchApply",
    "BatchDelete",
    "BatchError",
    "BatchGet",
    "BatchItem",
    "BatchPut",
    "BatchResult",
    "CheckMode",
    "Client",
    "ConflictError",
    "DynamoError",
    "Entry",
    "Event",
    "Grant",
    "KeyspaceInfo",
    "KeyspaceOptions",
    "Notice",
    "Quorum",
    "ResolverCandidate",
    "ResolverCheck",
    "ResolverRelease",
    "ResolverSource",
    "ResolverStatus",
    "ResolverUpload",
    "ResolverVersion",
    "SampleOperation",
    "ShadowStart",
    "ShadowStatus",
    "Sibling",
    "Trash",
    "TrashedKeyspace",
    "TryResult",
    "TrySibling",
    "UndecidedError",
    "Value",
    "WriteResult",
    "sign_token",
]
