//! The guest library: version 1 of dynamo's resolver interface, without dependencies.
//!
//! Every call starts from the module's initial memory, so nothing is freed and nothing persists.
#![allow(dead_code, unused_imports, unused_macros)] // a resolver need not use everything

/// One of the concurrent versions of a key.
#[derive(Debug, Default)]
pub struct Sibling<'a> {
    pub value: &'a [u8],
    pub content_type: &'a [u8],
    /// The time of the write in milliseconds since 1970, by the writer's clock.
    pub time_ms: u64,
    /// Marks a concurrent delete, which only `export_merge3!` with `empty` asks for.
    pub deleted: bool,
}

/// The value that the writers of both siblings had read. Unless it is `Unknown`, there are exactly
/// two siblings.
#[derive(Debug, Default)]
pub enum Ancestor<'a> {
    #[default]
    Unknown,
    /// The siblings are first writes of the key.
    NoValue,
    Value(Sibling<'a>),
}

/// One merge.
#[derive(Debug, Default)]
pub struct Request<'a> {
    pub keyspace: &'a [u8],
    pub key: &'a [u8],
    pub ancestor: Ancestor<'a>,
    /// At least two, in the same order on every node.
    pub siblings: Vec<Sibling<'a>>,
    /// The values stem from valid writes, and must not be validated.
    pub validated: bool,
}

/// One operation, which a client sent with POST or PATCH.
#[derive(Debug, Default)]
pub struct Update<'a> {
    pub keyspace: &'a [u8],
    pub key: &'a [u8],
    /// The current value, if the key has one.
    pub value: Option<Sibling<'a>>,
    /// The body of the request, with its content type and time.
    pub operation: Sibling<'a>,
    /// Identifies the operation across retries: `NAME/NUMBER` or `NAME`.
    pub id: &'a [u8],
}

/// The result of a merge or an operation.
#[derive(Debug, PartialEq)]
pub enum Response {
    /// An empty content type keeps that of the newest input.
    Value { content_type: &'static str, value: Vec<u8> },
    /// Deletes the key.
    Deleted,
    /// Leaves the siblings, or the value, as they are.
    Keep,
}

impl Response {
    pub fn json(value: impl Into<Vec<u8>>) -> Self {
        Response::Value { content_type: "application/json", value: value.into() }
    }
}

/// Exports a `fn(base: Option<&[u8]>, older: &[u8], newer: &[u8]) -> Result<Vec<u8>, impl Display>`.
///
/// Three optional arguments follow, in this order:
///
/// - `validate` is a `fn(&[u8]) -> Result<_, impl Display>` that fails for an invalid value. A strict
///   keyspace calls it for each PUT, and the merge gets only valid values and results computed from them.
/// - `samples` are the values on which each upload tests the function.
/// - `empty` stands for a side that has deleted the key, and a result equal to it then deletes the key.
macro_rules! export_merge3 {
    ($merge3:path $(, validate = $validate:path)? $(, samples = [$($sample:expr),* $(,)?])? $(, empty = $empty:expr)? $(,)?) => {
        const DYNAMO_EMPTY: &[&[u8]] = &[$($empty)?];
        const DYNAMO_VALIDATE: &[$crate::dynamo::Validate] =
            &[$(|value| $validate(value).map(drop).map_err(|e| e.to_string()))?];

        /// Tells the store that the module needs ancestors. It is never called.
        #[no_mangle]
        extern "C" fn dynamo_merge3() {}

        #[no_mangle]
        extern "C" fn dynamo_validates_v1() -> u32 {
            DYNAMO_VALIDATE.len() as u32
        }

        #[no_mangle]
        extern "C" fn dynamo_features_v1() -> u32 {
            $crate::dynamo::features(DYNAMO_EMPTY.first().copied())
        }

        #[no_mangle]
        unsafe extern "C" fn dynamo_resolve_v1(frame: *const u8, size: usize) -> u64 {
            $crate::dynamo::resolve_merge3(
                std::slice::from_raw_parts(frame, size),
                DYNAMO_EMPTY.first().copied().unwrap_or_default(),
                |base, older, newer| $merge3(base, older, newer).map_err(|e| e.to_string()),
                DYNAMO_VALIDATE.first().copied(),
            )
        }

        #[no_mangle]
        extern "C" fn dynamo_samples_v1() -> u64 {
            $crate::dynamo::send(Vec::new(), &[$($($sample),*)?])
        }
    };
}
pub(crate) use export_merge3;

/// Exports a `fn(&Request) -> Result<Response, impl Display>`, and sample values for the law check.
macro_rules! export_merge {
    ($merge:path, samples = [$($sample:expr),* $(,)?]) => {
        #[no_mangle]
        unsafe extern "C" fn dynamo_resolve_v1(frame: *const u8, size: usize) -> u64 {
            let request = $crate::dynamo::decode_merge(std::slice::from_raw_parts(frame, size));
            $crate::dynamo::respond(request.map(|r| $merge(&r).map_err(|e| e.to_string())))
        }

        #[no_mangle]
        extern "C" fn dynamo_samples_v1() -> u64 {
            $crate::dynamo::send(Vec::new(), &[$($sample),*])
        }
    };
}
pub(crate) use export_merge;

/// Exports a `fn(&Update) -> Result<Response, impl Display>`, and sample operations for the law check.
macro_rules! export_update {
    ($update:path, operations = [$($operation:expr),* $(,)?]) => {
        #[no_mangle]
        unsafe extern "C" fn dynamo_update_v1(frame: *const u8, size: usize) -> u64 {
            let request = $crate::dynamo::decode_update(std::slice::from_raw_parts(frame, size));
            $crate::dynamo::respond(request.map(|r| $update(&r).map_err(|e| e.to_string())))
        }

        #[no_mangle]
        extern "C" fn dynamo_operations_v1() -> u64 {
            $crate::dynamo::send(Vec::new(), &[$(b"application/json", $operation),*])
        }
    };
}
pub(crate) use export_update;

// The rest of this file serves the macros.

const MAGIC: u32 = 0x314d_5944;
const REQUEST_THREE_WAY: u32 = 2;
const REQUEST_VALIDATED: u32 = 8;
const RECORD_DELETED: u32 = 1;
const RECORD_ANCESTOR: u32 = 2;
const FEATURE_UPDATE: u32 = 1;
const FEATURE_MERGES_DELETES: u32 = 2;
const STATUS_VALUE: u32 = 0;
const STATUS_SELECT: u32 = 4;

#[no_mangle]
extern "C" fn dynamo_alloc(size: usize) -> *mut u8 {
    vec![0u8; size].leak().as_mut_ptr()
}

/// Reads little-endian integers and length-prefixed bytes. Its methods return None at the end.
struct Reader<'a>(&'a [u8]);

impl<'a> Reader<'a> {
    fn take(&mut self, n: usize) -> Option<&'a [u8]> {
        let taken = self.0.get(..n)?;
        self.0 = &self.0[n..];
        Some(taken)
    }

    fn u32(&mut self) -> Option<u32> {
        Some(u32::from_le_bytes(self.take(4)?.try_into().ok()?))
    }

    fn bytes(&mut self) -> Option<&'a [u8]> {
        let n = self.u32()?;
        self.take(n as usize)
    }

    /// Returns the flags, keyspace, key and number of records of a request.
    fn header(&mut self) -> Option<(u32, &'a [u8], &'a [u8], u32)> {
        self.u32().filter(|&magic| magic == MAGIC)?;
        Some((self.u32()?, self.bytes()?, self.bytes()?, self.u32()?))
    }

    /// Returns the flags and contents of a record.
    fn record(&mut self) -> Option<(u32, Sibling<'a>)> {
        let flags = self.u32()?;
        let time_ms = u64::from_le_bytes(self.take(8)?.try_into().ok()?);
        let content_type = self.bytes()?;
        Some((flags, Sibling { value: self.bytes()?, content_type, time_ms, deleted: flags & RECORD_DELETED != 0 }))
    }
}

pub fn decode_merge(frame: &[u8]) -> Option<Request<'_>> {
    let mut reader = Reader(frame);
    let (flags, keyspace, key, count) = reader.header()?;
    let (mut ancestor, mut siblings) = (Ancestor::NoValue, Vec::new());
    for _ in 0..count {
        match reader.record()? {
            (flags, record) if flags & RECORD_ANCESTOR != 0 => ancestor = Ancestor::Value(record),
            (_, record) => siblings.push(record),
        }
    }
    if flags & REQUEST_THREE_WAY == 0 {
        ancestor = Ancestor::Unknown;
    }
    Some(Request { keyspace, key, ancestor, siblings, validated: flags & REQUEST_VALIDATED != 0 })
}

pub fn decode_update(frame: &[u8]) -> Option<Update<'_>> {
    let mut reader = Reader(frame);
    let (_, keyspace, key, _) = reader.header()?;
    let ((_, value), (_, operation), (_, id)) = (reader.record()?, reader.record()?, reader.record()?);
    let value = (!value.deleted).then_some(value);
    Some(Update { keyspace, key, value, operation, id: id.value })
}

/// The store ignores FEATURE_UPDATE in a module without `export_update!`.
pub fn features(empty: Option<&[u8]>) -> u32 {
    FEATURE_UPDATE | empty.map_or(0, |_| FEATURE_MERGES_DELETES)
}

type Merge3 = fn(Option<&[u8]>, &[u8], &[u8]) -> Result<Vec<u8>, String>;

pub type Validate = fn(&[u8]) -> Result<(), String>;

/// A content type and a value, or None for a delete.
type Merged<'a> = Option<(&'a [u8], Vec<u8>)>;

pub fn resolve_merge3(frame: &[u8], empty: &[u8], merge3: Merge3, validate: Option<Validate>) -> u64 {
    let Some(request) = decode_merge(frame) else {
        return respond(None);
    };
    // With a single sibling, the store asks whether that value is valid.
    if let (Some(validate), [sibling]) = (validate, &request.siblings[..]) {
        return match validate(sibling.value) {
            Ok(()) => send(STATUS_SELECT.to_le_bytes().into(), &[b"", &0u32.to_le_bytes()]),
            Err(message) => respond(Some(Err(message))),
        };
    }
    let validate = validate.filter(|_| !request.validated);
    match adapt_merge3(request, empty, merge3, validate.unwrap_or(|_| Ok(()))) {
        Ok(Some((content_type, value))) => send(STATUS_VALUE.to_le_bytes().into(), &[content_type, &value]),
        Ok(None) => respond(Some(Ok(Response::Deleted))),
        Err(message) => respond(Some(Err(message))),
    }
}

/// Makes a three-way function keep the merge laws.
fn adapt_merge3<'a>(request: Request<'a>, empty: &[u8], merge3: Merge3, validate: Validate) -> Result<Merged<'a>, String> {
    let mut sides = request.siblings;
    // This is a total order, so all nodes pass two siblings to the function in the same roles.
    sides.sort_by_key(|s| (s.time_ms, !s.deleted, s.value, s.content_type));
    let base = match request.ancestor {
        Ancestor::Value(ancestor) => Some(ancestor.value),
        Ancestor::NoValue => None,
        Ancestor::Unknown => return take_newest(&sides, merge3, validate),
    };
    let [older, newer] = &sides[..] else {
        return Err("a merge with an ancestor needs two siblings".into());
    };
    let unchanged = |s: &Sibling| !s.deleted && Some(s.value) == base;
    // The law check asks for the function's own result with three equal values that have no time.
    let is_law_check = unchanged(older) && unchanged(newer) && newer.time_ms == 0;
    if unchanged(older) && !is_law_check {
        return Ok(take(newer));
    }
    if unchanged(newer) && !is_law_check {
        return Ok(take(older));
    }
    let written = sides.iter().filter(|s| !s.deleted).map(|s| s.value);
    base.into_iter().chain(written).try_for_each(validate)?;
    let value_of = |s: &Sibling<'a>| if s.deleted { empty } else { s.value };
    let merged = merge3(base, value_of(older), value_of(newer))?;
    if (older.deleted || newer.deleted) && merged == empty {
        return Ok(None);
    }
    let content_type = if newer.content_type.is_empty() { older.content_type } else { newer.content_type };
    Ok(Some((content_type, merged)))
}

/// Merges sorted siblings whose changes are unknown. It calls the functions only so that they can refuse a value.
fn take_newest<'a>(siblings: &[Sibling<'a>], merge3: Merge3, validate: Validate) -> Result<Merged<'a>, String> {
    let mut values: Vec<_> = siblings.iter().map(|s| s.value).collect();
    values.dedup();
    for value in values {
        validate(value)?;
        merge3(Some(value), value, value)?;
    }
    Ok(siblings.last().and_then(take))
}

fn take<'a>(sibling: &Sibling<'a>) -> Merged<'a> {
    (!sibling.deleted).then(|| (sibling.content_type, sibling.value.to_vec()))
}

/// Encodes a result. None stands for a request that could not be decoded.
pub fn respond(result: Option<Result<Response, String>>) -> u64 {
    let (status, content_type, payload): (u32, _, _) = match result {
        Some(Ok(Response::Value { content_type, value })) => (STATUS_VALUE, content_type, value),
        Some(Ok(Response::Deleted)) => (1, "", Vec::new()),
        Some(Ok(Response::Keep)) => (2, "", Vec::new()),
        Some(Err(message)) => (3, "", message.into()),
        None => (3, "", "malformed request frame".into()),
    };
    send(status.to_le_bytes().into(), &[content_type.as_bytes(), &payload])
}

/// Appends fields with their lengths to `out`. Returns its address in the upper 32 bits and its
/// size in the lower.
pub fn send(mut out: Vec<u8>, fields: &[&[u8]]) -> u64 {
    for field in fields {
        out.extend_from_slice(&(field.len() as u32).to_le_bytes());
        out.extend_from_slice(field);
    }
    let out = out.leak();
    (out.as_ptr() as u64) << 32 | out.len() as u64
}
