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
/// - `validate` is a `fn(&[u8]) -> Result<_, impl Display>` that fails for an invalid value. The
///   store calls it for each PUT, and the merge gets only valid values and results computed from them.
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

/// Returns a JSON text in a form that is the same for all texts with equal data: without spaces, with sorted
/// fields, with as few escapes as possible, and with 1.50 and 15e-1 as 1.5. Of several fields with one name, the
/// last stays. No number is rounded.
///
/// The functions get values as their writers spelled them, so use this before you compare bytes or a `RawValue`.
/// It fails for invalid JSON or Unicode, and for more than 100 levels of nesting.
pub fn canonical_json(value: &[u8]) -> Result<Vec<u8>, String> {
    let text = std::str::from_utf8(value).map_err(|e| format!("invalid JSON: {e}"))?;
    let mut json = Json(text.strip_prefix('\u{feff}').unwrap_or(text));
    let mut out = String::with_capacity(text.len());
    if json.value(&mut out, 0).is_none() || json.peek().is_some() {
        return Err(format!("invalid or too deeply nested JSON at byte {}", text.len() - json.0.len()));
    }
    Ok(out.into())
}

/// The unread part of a JSON text. Its methods return None if that is invalid.
struct Json<'a>(&'a str);

impl<'a> Json<'a> {
    const MAX_DEPTH: usize = 100;
    /// A number that needs more zeros gets an exponent.
    const MAX_PLAIN_ZEROS: i64 = 20;
    /// The letters of short escapes, and the characters that they stand for.
    const ESCAPES: [(char, char); 8] =
        [('"', '"'), ('\\', '\\'), ('b', '\u{8}'), ('f', '\u{c}'), ('n', '\n'), ('r', '\r'), ('t', '\t'), ('/', '/')];

    /// Skips spaces, and returns the next byte.
    fn peek(&mut self) -> Option<u8> {
        self.0 = self.0.trim_start_matches([' ', '\t', '\n', '\r']);
        self.0.bytes().next()
    }

    fn take(&mut self, prefix: &str) -> bool {
        self.0.strip_prefix(prefix).map(|rest| self.0 = rest).is_some()
    }

    fn token(&mut self, token: &str) -> Option<()> {
        self.peek()?;
        self.take(token).then_some(())
    }

    fn take_while(&mut self, accepts: impl Fn(u8) -> bool) -> &'a str {
        let taken;
        (taken, self.0) = self.0.split_at(self.0.bytes().take_while(|&c| accepts(c)).count());
        taken
    }

    fn value(&mut self, out: &mut String, depth: usize) -> Option<()> {
        match self.peek()? {
            b'[' | b'{' if depth == Self::MAX_DEPTH => return None,
            b'[' => {
                out.push('[');
                let start = out.len();
                self.sequence("[", "]", |json| {
                    out.extend((out.len() > start).then_some(','));
                    json.value(out, depth + 1)
                })?;
                out.push(']');
            }
            b'{' => self.object(out, depth + 1)?,
            b'"' => Self::write_string(out, &self.string()?),
            b'-' | b'0'..=b'9' => self.number(out)?,
            _ => out.push_str(["true", "false", "null"].into_iter().find(|word| self.take(word))?),
        }
        Some(())
    }

    fn sequence(&mut self, open: &str, close: &str, mut element: impl FnMut(&mut Self) -> Option<()>) -> Option<()> {
        self.token(open)?;
        if self.token(close).is_some() {
            return Some(());
        }
        loop {
            element(self)?;
            if self.token(",").is_none() {
                return self.token(close);
            }
        }
    }

    fn object(&mut self, out: &mut String, depth: usize) -> Option<()> {
        let mut fields = std::collections::BTreeMap::new();
        self.sequence("{", "}", |json| {
            let (name, mut value) = (json.string()?, String::new());
            json.token(":")?;
            json.value(&mut value, depth)?;
            fields.insert(name, value);
            Some(())
        })?;
        out.push('{');
        for (i, (name, value)) in fields.iter().enumerate() {
            out.extend((i > 0).then_some(','));
            Self::write_string(out, name);
            out.push(':');
            out.push_str(value);
        }
        out.push('}');
        Some(())
    }

    fn string(&mut self) -> Option<String> {
        self.token("\"")?;
        let mut text = String::new();
        loop {
            text.push_str(self.take_while(|c| c >= b' ' && c != b'"' && c != b'\\'));
            if self.take("\"") {
                return Some(text);
            }
            let first = self.escape()?;
            let second = if (0xd800..0xdc00).contains(&first) { Some(self.escape()?) } else { None };
            text.push(char::decode_utf16([first].into_iter().chain(second)).next()?.ok()?);
        }
    }

    /// Returns the UTF-16 unit of an escape.
    fn escape(&mut self) -> Option<u16> {
        if self.take("\\u") {
            let digits = self.0.get(..4).filter(|digits| !digits.starts_with('+'))?;
            self.0 = &self.0[4..];
            return u16::from_str_radix(digits, 16).ok();
        }
        let rest = self.0.strip_prefix('\\')?;
        let (_, c) = Self::ESCAPES.into_iter().find(|&(letter, _)| rest.starts_with(letter))?;
        self.0 = &rest[1..];
        Some(c as u16)
    }

    fn write_string(out: &mut String, text: &str) {
        out.push('"');
        for c in text.chars() {
            if c >= ' ' && c != '"' && c != '\\' {
                out.push(c);
            } else if let Some((letter, _)) = Self::ESCAPES.into_iter().find(|&(_, escaped)| escaped == c) {
                out.extend(['\\', letter]);
            } else {
                out.push_str(&format!("\\u{:04x}", c as u32));
            }
        }
        out.push('"');
    }

    fn digits(&mut self) -> Option<&'a str> {
        Some(self.take_while(|c| c.is_ascii_digit())).filter(|digits| !digits.is_empty())
    }

    fn number(&mut self, out: &mut String) -> Option<()> {
        let start = self.0;
        let sign = if self.take("-") { "-" } else { "" };
        let whole = if self.take("0") { "" } else { self.digits()? };
        let fraction = if self.take(".") { self.digits()? } else { "" };
        let mut exponent = 0;
        if self.take("e") || self.take("E") {
            let sign = if self.take("+") || !self.take("-") { "" } else { "-" };
            let Ok(written) = [sign, self.digits()?].concat().parse::<i32>() else {
                out.push_str(&start[..start.len() - self.0.len()]); // no program computes with it
                return Some(());
            };
            exponent = i64::from(written);
        }
        let all = [whole, fraction].concat();
        let padded = all.trim_start_matches('0');
        let digits = padded.trim_end_matches('0');
        exponent += (padded.len() - digits.len()) as i64 - fraction.len() as i64;
        let point = digits.len() as i64 + exponent;
        out.push_str(&if digits.is_empty() {
            "0".into()
        } else if exponent > Self::MAX_PLAIN_ZEROS || -point > Self::MAX_PLAIN_ZEROS {
            format!("{sign}{digits}e{exponent}")
        } else if exponent >= 0 {
            [sign, digits, &"0".repeat(exponent as usize)].concat()
        } else if point > 0 {
            [sign, &digits[..point as usize], ".", &digits[point as usize..]].concat()
        } else {
            [sign, "0.", &"0".repeat(-point as usize), digits].concat()
        });
        Some(())
    }
}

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
