//! The cart merge as a function-form module in Rust, using only the standard library. Build with:
//!
//!     rustc --edition=2021 --target=wasm32-unknown-unknown --crate-type=cdylib \
//!       -C opt-level=3 -C lto -C panic=abort -C strip=symbols -o cart.wasm cart.rs
//!
//! A cart is {"items":{"SKU":quantity,...}}. If the common ancestor of two siblings is known, the
//! merge adds up both sides' changes and preserves removals. Otherwise it keeps the largest
//! quantity of each SKU.
//!
//! Replicas compare bytes, so the result has no whitespace and is sorted by the bytes of the SKUs.
//! An invalid cart is rejected, and the store then keeps all siblings.

const REQUEST_MAGIC: u32 = 0x314d_5944;
/// The merge may use the ancestor. If there is none, the key had no value.
const REQUEST_FLAG_THREE_WAY: u32 = 2;
const SIBLING_FLAG_ANCESTOR: u32 = 2;
const STATUS_VALUE: u32 = 0;
const STATUS_ERROR: u32 = 3;
const CONTENT_TYPE: &str = "application/json";

/// 2^53 - 1, the largest integer that is safe in all JSON parsers.
const MAX_QUANTITY: i64 = 9_007_199_254_740_991;

const NOT_A_CART: &str = r#"not a cart: want {"items":{"SKU":quantity}}"#;
const BAD_TEXT: &str = "a string is not proper text";
const BAD_QUANTITY: &str = "a quantity must be an integer from 0 to 9007199254740991";
const BAD_FRAME: &str = "malformed request frame";

use std::borrow::Cow;
use std::cmp::Ordering;

type Result<T> = std::result::Result<T, String>;

/// One item of a cart. Carts are sorted by the bytes of their SKUs.
#[derive(Clone)]
struct Item<'a> {
    sku: Cow<'a, str>, // borrowed from the request if it is plain ASCII
    quantity: i64,
}

/// merge is three-way if the ancestor is known. Otherwise it keeps each SKU's largest quantity.
fn merge<'a>(ancestor: Option<&[Item<'a>]>, siblings: &[Vec<Item<'a>>]) -> Result<Vec<Item<'a>>> {
    let all = siblings.iter().fold(Vec::new(), |all, cart| union_max(&all, cart));
    match (ancestor, siblings) {
        (Some(ancestor), [a, b]) => merge_changes(ancestor, a, b, &all)
            .ok_or_else(|| "the sum of a quantity is more than 9007199254740991".into()),
        _ => Ok(all),
    }
}

/// union_max keeps every SKU of two carts, with its largest quantity.
fn union_max<'a>(mut a: &[Item<'a>], mut b: &[Item<'a>]) -> Vec<Item<'a>> {
    let mut all = Vec::with_capacity(a.len() + b.len());
    while let ([x, rest_a @ ..], [y, rest_b @ ..]) = (a, b) {
        let order = x.sku.cmp(&y.sku);
        let larger = order == Ordering::Equal && x.quantity > y.quantity;
        all.push(if order == Ordering::Less || larger { x } else { y }.clone());
        if order != Ordering::Greater {
            a = rest_a;
        }
        if order != Ordering::Less {
            b = rest_b;
        }
    }
    all.extend_from_slice(a);
    all.extend_from_slice(b);
    all
}

/// merge_changes merges two carts with their ancestor. It returns None if a sum is too large.
fn merge_changes<'a>(
    mut ancestor: &[Item<'a>],
    mut a: &[Item<'a>],
    mut b: &[Item<'a>],
    all: &[Item<'a>],
) -> Option<Vec<Item<'a>>> {
    let mut merged = Vec::with_capacity(all.len());
    for Item { sku, .. } in all {
        let original = quantity_of(sku, &mut ancestor);
        let quantity = merge_quantity(original, quantity_of(sku, &mut a), quantity_of(sku, &mut b));
        match quantity {
            Some(quantity) if quantity > MAX_QUANTITY => return None,
            Some(quantity) => merged.push(Item { sku: sku.clone(), quantity }),
            None => {}
        }
    }
    Some(merged)
}

/// quantity_of looks for a SKU, and drops the items that come before it.
fn quantity_of(sku: &str, cart: &mut &[Item<'_>]) -> Option<i64> {
    while let [first, rest @ ..] = *cart {
        match first.sku.as_ref().cmp(sku) {
            Ordering::Less => *cart = rest,
            Ordering::Equal => return Some(first.quantity),
            Ordering::Greater => return None,
        }
    }
    None
}

/// merge_quantity applies both sides' changes to a quantity, with a minimum of 0. None means that
/// the cart does not contain the SKU.
fn merge_quantity(ancestor: Option<i64>, a: Option<i64>, b: Option<i64>) -> Option<i64> {
    if a == ancestor {
        return b;
    }
    if b == ancestor {
        return a;
    }
    let sum = a.unwrap_or(0) + b.unwrap_or(0) - ancestor.unwrap_or(0);
    if sum > 0 || a.is_some() && b.is_some() {
        return Some(sum.max(0));
    }
    None
}

/// parse_cart reads one cart.
fn parse_cart(value: &[u8]) -> Result<Vec<Item<'_>>> {
    let text = std::str::from_utf8(value).map_err(|_| "not valid UTF-8")?;
    let text = text.strip_prefix('\u{feff}').unwrap_or(text); // some editors write a byte order mark
    let mut items = Parser { text, at: 0 }.cart()?;
    if items.windows(2).any(|pair| pair[0].sku >= pair[1].sku) {
        items.sort_by(|a, b| a.sku.cmp(&b.sku));
        if let Some(pair) = items.windows(2).find(|pair| pair[0].sku == pair[1].sku) {
            return Err(format!("SKU {:?} is there twice", pair[0].sku));
        }
    }
    Ok(items)
}

/// Parser reads one cart.
struct Parser<'a> {
    text: &'a str,
    at: usize,
}

impl<'a> Parser<'a> {
    /// peek skips whitespace and returns the next character.
    fn peek(&mut self) -> Option<u8> {
        let bytes = self.text.as_bytes();
        while matches!(bytes.get(self.at), Some(b' ' | b'\t' | b'\n' | b'\r')) {
            self.at += 1;
        }
        bytes.get(self.at).copied()
    }

    fn expect(&mut self, want: u8) -> Result<()> {
        if self.peek() != Some(want) {
            return Err(NOT_A_CART.into());
        }
        self.at += 1;
        Ok(())
    }

    /// cart returns the items in input order.
    fn cart(&mut self) -> Result<Vec<Item<'a>>> {
        let mut items = Vec::new();
        self.expect(b'{')?;
        if self.string()? != "items" {
            return Err(NOT_A_CART.into());
        }
        self.expect(b':')?;
        if self.skip_empty_map()? {
            return self.finish(items);
        }
        self.expect(b'{')?;
        if self.peek() != Some(b'}') {
            loop {
                let sku = self.string()?;
                self.expect(b':')?;
                let quantity = self.quantity()?;
                items.push(Item { sku, quantity });
                if self.peek() != Some(b',') {
                    break;
                }
                self.at += 1;
            }
        }
        self.expect(b'}')?;
        self.finish(items)
    }

    /// skip_empty_map reads null or [], which Go and PHP write for an empty map, and reports whether one was there.
    fn skip_empty_map(&mut self) -> Result<bool> {
        if self.peek() == Some(b'[') {
            self.at += 1;
            self.expect(b']')?;
            return Ok(true);
        }
        let is_null = self.text.as_bytes()[self.at..].starts_with(b"null");
        if is_null {
            self.at += 4;
        }
        Ok(is_null)
    }

    /// finish reads the cart's closing brace.
    fn finish(&mut self, items: Vec<Item<'a>>) -> Result<Vec<Item<'a>>> {
        self.expect(b'}')?;
        match self.peek() {
            None => Ok(items),
            Some(_) => Err("something follows the cart".into()),
        }
    }

    /// quantity reads a quantity, with a fast path for plain digits.
    fn quantity(&mut self) -> Result<i64> {
        self.peek();
        let rest = &self.text[self.at..];
        let (quantity, count) = self.digits();
        let is_canonical = count == 1 || count > 1 && quantity <= MAX_QUANTITY && !rest.starts_with('0');
        if is_canonical && matches!(self.peek(), Some(b',' | b'}')) {
            return Ok(quantity);
        }
        self.at = self.text.len() - rest.len();
        match (self.whole_number(), self.peek()) {
            (Some(quantity), Some(b',' | b'}')) => Ok(quantity),
            _ => Err(BAD_QUANTITY.into()),
        }
    }

    /// whole_number accepts any JSON notation: 3.0, 0.3e1 and 30e-1 are 3, and -0 is 0.
    fn whole_number(&mut self) -> Option<i64> {
        let minus = self.skip(b"-");
        let rest = &self.text[self.at..];
        // The number of digits before the decimal point, adjusted by the exponent below.
        let (_, mut places) = self.digits();
        if places == 0 || places > 1 && rest.starts_with('0') {
            return None;
        }
        if self.skip(b".") && self.digits().1 == 0 {
            return None;
        }
        let mantissa = &rest[..rest.len() - (self.text.len() - self.at)];
        if self.skip(b"eE") {
            let negative_exponent = self.skip(b"-");
            if !negative_exponent {
                self.skip(b"+");
            }
            let (exponent, count) = self.digits();
            if count == 0 {
                return None;
            }
            places += if negative_exponent { -exponent } else { exponent };
        }
        let mut quantity = 0;
        for c in mantissa.bytes().filter(|&c| c != b'.') {
            if places > 0 {
                quantity = quantity * 10 + i64::from(c - b'0');
            } else if c != b'0' {
                return None;
            }
            if quantity > MAX_QUANTITY {
                return None;
            }
            places -= 1;
        }
        while places > 0 && quantity > 0 && quantity <= MAX_QUANTITY {
            quantity *= 10;
            places -= 1;
        }
        let max = if minus { 0 } else { MAX_QUANTITY };
        Some(quantity).filter(|&q| q <= max)
    }

    /// digits reads a run of digits and returns its value and length. A value above MAX_QUANTITY is
    /// inexact, but stays above it.
    fn digits(&mut self) -> (i64, i64) {
        let (mut value, mut count) = (0, 0);
        for d in self.text[self.at..].bytes().take_while(u8::is_ascii_digit) {
            if value <= MAX_QUANTITY {
                value = value * 10 + i64::from(d - b'0');
            }
            count += 1;
        }
        self.at += count as usize;
        (value, count)
    }

    /// skip consumes the next character if it is in the given set.
    fn skip(&mut self, set: &[u8]) -> bool {
        let found = matches!(self.text.as_bytes().get(self.at), Some(c) if set.contains(c));
        self.at += usize::from(found);
        found
    }

    fn string(&mut self) -> Result<Cow<'a, str>> {
        self.expect(b'"')?;
        let rest = &self.text[self.at..];
        let n = plain_len(rest.as_bytes());
        let mut text = Cow::Borrowed(&rest[..n]);
        self.at += n;
        loop {
            let c = self.text[self.at..].chars().next().ok_or(NOT_A_CART)?;
            self.at += c.len_utf8();
            match c {
                '"' => return Ok(text),
                '\\' => text.to_mut().push(self.escape()?),
                c if c < ' ' => return Err("a control character in a string".into()),
                c => text.to_mut().push(c),
            }
            // Decoders replace invalid text with U+FFFD, which could make different SKUs equal.
            if text.ends_with('\u{fffd}') {
                return Err(BAD_TEXT.into());
            }
        }
    }

    fn escape(&mut self) -> Result<char> {
        let c = self.text.as_bytes().get(self.at).copied().ok_or(BAD_TEXT)?;
        self.at += 1;
        Ok(match c {
            b'"' | b'\\' | b'/' => c.into(),
            b'b' => '\u{8}',
            b'f' => '\u{c}',
            b'n' => '\n',
            b'r' => '\r',
            b't' => '\t',
            b'u' => {
                let mut code = self.hex4()?;
                if (0xd800..0xdc00).contains(&code) {
                    if !self.text.as_bytes()[self.at..].starts_with(b"\\u") {
                        return Err(BAD_TEXT.into());
                    }
                    self.at += 2;
                    let low = self.hex4()?;
                    if !(0xdc00..0xe000).contains(&low) {
                        return Err(BAD_TEXT.into());
                    }
                    code = 0x10000 + ((code - 0xd800) << 10) + (low - 0xdc00);
                }
                char::from_u32(code).ok_or(BAD_TEXT)?
            }
            _ => return Err(BAD_TEXT.into()),
        })
    }

    /// hex4 reads the four digits of \uXXXX.
    fn hex4(&mut self) -> Result<u32> {
        let digits = self.text.as_bytes().get(self.at..self.at + 4).ok_or(BAD_TEXT)?;
        self.at += 4;
        let mut code = 0;
        for &d in digits {
            code = code << 4 | char::from(d).to_digit(16).ok_or(BAD_TEXT)?;
        }
        Ok(code)
    }
}

/// plain_len counts the leading ASCII characters other than control characters, quotes and backslashes.
/// It reads eight bytes at a time, because each loop iteration pays for a fuel check.
fn plain_len(s: &[u8]) -> usize {
    const ONES: u64 = 0x0101_0101_0101_0101;
    const HIGH_BITS: u64 = 0x8080_8080_8080_8080;
    let mut n = 0;
    for chunk in s.chunks_exact(8) {
        let v = u64::from_le_bytes(chunk.try_into().unwrap());
        let zeros = |v: u64| v.wrapping_sub(ONES);
        let low = v.wrapping_sub(ONES * 0x20);
        // Set the high bit of each special byte. Only the lowest bit that is set is exact.
        let found = (v | low | zeros(v ^ (ONES * 0x22)) | zeros(v ^ (ONES * 0x5c))) & HIGH_BITS;
        if found != 0 {
            return n + (found.trailing_zeros() / 8) as usize;
        }
        n += 8;
    }
    let is_plain = |c: &u8| (0x20..0x80).contains(c) && *c != b'"' && *c != b'\\';
    n + s[n..].iter().take_while(|c| is_plain(c)).count()
}

fn encode_cart(items: &[Item<'_>]) -> String {
    let size: usize = items.iter().map(|i| i.sku.len() + 20).sum();
    let mut out = String::with_capacity(size + 16);
    out += r#"{"items":{"#;
    for (i, item) in items.iter().enumerate() {
        if i > 0 {
            out.push(',');
        }
        encode_string(&mut out, &item.sku);
        out.push(':');
        encode_number(&mut out, item.quantity);
    }
    out + "}}"
}

fn encode_number(out: &mut String, v: i64) {
    if v >= 10 {
        encode_number(out, v / 10);
    }
    out.push(char::from(b'0' + (v % 10) as u8));
}

/// encode_string encodes a string as Go's encoding/json does. It uses the short escapes, and \u for
/// other control characters and for U+2028 and U+2029, which end a line in older JavaScript.
fn encode_string(out: &mut String, text: &str) {
    out.push('"');
    let n = plain_len(text.as_bytes());
    *out += &text[..n];
    for c in text[n..].chars() {
        match c {
            '"' => out.push_str("\\\""),
            '\\' => out.push_str("\\\\"),
            '\u{8}' => out.push_str("\\b"),
            '\u{c}' => out.push_str("\\f"),
            '\n' => out.push_str("\\n"),
            '\r' => out.push_str("\\r"),
            '\t' => out.push_str("\\t"),
            '\u{0}'..='\u{1f}' | '\u{2028}' | '\u{2029}' => *out += &format!("\\u{:04x}", c as u32),
            c => out.push(c),
        }
    }
    out.push('"');
}

/// Frame decodes the little-endian integers and length-prefixed byte strings of a request.
struct Frame<'a>(&'a [u8]);

impl<'a> Frame<'a> {
    fn take(&mut self, n: usize) -> Result<&'a [u8]> {
        if self.0.len() < n {
            return Err(BAD_FRAME.into());
        }
        let (taken, rest) = self.0.split_at(n);
        self.0 = rest;
        Ok(taken)
    }

    fn u32(&mut self) -> Result<u32> {
        let b = self.take(4)?;
        Ok(u32::from_le_bytes([b[0], b[1], b[2], b[3]]))
    }

    fn bytes(&mut self) -> Result<&'a [u8]> {
        let n = self.u32()?;
        self.take(n as usize)
    }
}

/// resolve merges the siblings of a request.
///
///     request = u32 magic, u32 flags, bytes keyspace, bytes key, u32 count, count * sibling
///     sibling = u32 flags, u64 time, bytes content type, bytes value
fn resolve(request: &[u8]) -> Result<String> {
    let mut f = Frame(request);
    if f.u32()? != REQUEST_MAGIC {
        return Err(BAD_FRAME.into());
    }
    let three_way = f.u32()? & REQUEST_FLAG_THREE_WAY != 0;
    f.bytes()?; // keyspace
    f.bytes()?; // key
    let mut ancestor = Some(Vec::new()).filter(|_| three_way); // without an ancestor, there was no cart
    let mut siblings = Vec::new();
    for _ in 0..f.u32()? {
        let flags = f.u32()?;
        f.take(8)?; // time
        f.bytes()?; // content type
        let value = f.bytes()?;
        if flags & SIBLING_FLAG_ANCESTOR == 0 {
            siblings.push(parse_cart(value)?);
        } else if three_way {
            ancestor = parse_cart(value).ok();
        }
    }
    match f.0 {
        [] => Ok(encode_cart(&merge(ancestor.as_deref(), &siblings)?)),
        _ => Err(BAD_FRAME.into()),
    }
}

/// response = u32 status, bytes content type, bytes payload
fn response(status: u32, content_type: &str, payload: &str) -> Vec<u8> {
    let mut out = Vec::with_capacity(12 + content_type.len() + payload.len());
    out.extend_from_slice(&status.to_le_bytes());
    for field in [content_type, payload] {
        out.extend_from_slice(&(field.len() as u32).to_le_bytes());
        out.extend_from_slice(field.as_bytes());
    }
    out
}

/// dynamo_alloc allocates the request buffer. It is never freed: each merge gets fresh memory.
#[no_mangle]
pub extern "C" fn dynamo_alloc(size: usize) -> *mut u8 {
    Box::leak(vec![0; size].into_boxed_slice()).as_mut_ptr()
}

/// dynamo_resolve_v1 returns the response address in the upper 32 bits, its length in the lower.
///
/// # Safety
/// request must point to size bytes allocated by dynamo_alloc.
#[no_mangle]
pub unsafe extern "C" fn dynamo_resolve_v1(request: *const u8, size: usize) -> u64 {
    let frame = match resolve(std::slice::from_raw_parts(request, size)) {
        Ok(merged) => response(STATUS_VALUE, CONTENT_TYPE, &merged),
        Err(message) => response(STATUS_ERROR, "", &message),
    };
    let frame = Box::leak(frame.into_boxed_slice());
    (frame.as_ptr() as u64) << 32 | frame.len() as u64
}
