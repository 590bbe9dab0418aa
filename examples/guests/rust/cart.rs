//! The cart merge as a module of the function form, in Rust with its standard library and no crates:
//!
//!     rustc --edition=2021 --target=wasm32-unknown-unknown --crate-type=cdylib \
//!       -C opt-level=3 -C lto -C panic=abort -C strip=symbols -o cart.wasm cart.rs
//!
//! A cart is {"items":{"SKU":quantity,...}}. Where the store knows the cart that two siblings were made of, the
//! merge adds up what both have changed, and what one has taken out stays out. Otherwise it has every SKU of
//! any cart with its largest quantity.
//!
//! The result is in ascending order of the SKUs' bytes and without spaces: replicas compare bytes. What is no
//! cart is refused, and the store then keeps all versions.

const REQUEST_MAGIC: u32 = 0x314d_5944;
/// Of a request: the merge may depend on the ancestor, or on there being none.
const REQUEST_FLAG_CHANGES: u32 = 2;
const SIBLING_FLAG_ANCESTOR: u32 = 2;
const STATUS_VALUE: u32 = 0;
const STATUS_ERROR: u32 = 3;
const CONTENT_TYPE: &str = "application/json";

/// 2^53 - 1: every JSON reader holds it exactly.
const MAX_QUANTITY: i64 = 9_007_199_254_740_991;

const NOT_A_CART: &str = r#"not a cart: want {"items":{"SKU":quantity}}"#;
const BAD_TEXT: &str = "a string is not proper text";
const BAD_QUANTITY: &str = "a quantity must be an integer from 0 to 9007199254740991";
const BAD_FRAME: &str = "malformed request frame";

use std::borrow::Cow;
use std::cmp::Ordering;

type Result<T> = std::result::Result<T, String>;

/// One SKU of a cart. Carts are in ascending order of the SKUs, which Rust orders by their bytes.
#[derive(Clone)]
struct Item<'a> {
    sku: Cow<'a, str>, // of the request, unless it was spelled with an escape
    quantity: i64,
}

/// merge goes by what two siblings have changed if it can; or else each SKU has its largest quantity.
fn merge<'a>(before: Option<&[Item<'a>]>, siblings: &[Vec<Item<'a>>]) -> Result<Vec<Item<'a>>> {
    let all = siblings.iter().fold(Vec::new(), |all, cart| unite(&all, cart));
    match (before, siblings) {
        (Some(before), [a, b]) => merge_changes(before, a, b, &all)
            .ok_or_else(|| "the sum of a quantity is more than 9007199254740991".into()),
        _ => Ok(all),
    }
}

/// unite keeps every SKU of two carts, with its largest quantity.
fn unite<'a>(mut a: &[Item<'a>], mut b: &[Item<'a>]) -> Vec<Item<'a>> {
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

/// merge_changes merges two carts that were made of the same one. None: a sum is too large.
fn merge_changes<'a>(
    mut before: &[Item<'a>],
    mut a: &[Item<'a>],
    mut b: &[Item<'a>],
    all: &[Item<'a>],
) -> Option<Vec<Item<'a>>> {
    let mut merged = Vec::with_capacity(all.len());
    for Item { sku, .. } in all {
        let was = quantity_of(sku, &mut before);
        let quantity = changed(was, quantity_of(sku, &mut a), quantity_of(sku, &mut b));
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

/// changed takes the side that has changed a quantity. If both have, it adds their changes up, and stops at 0. None
/// is that of a SKU that a cart does not have.
fn changed(before: Option<i64>, a: Option<i64>, b: Option<i64>) -> Option<i64> {
    if a == before {
        return b;
    }
    if b == before {
        return a;
    }
    let sum = a.unwrap_or(0) + b.unwrap_or(0) - before.unwrap_or(0);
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
    /// peek is the next character behind spaces.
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

    /// cart returns the items in the order of the text.
    fn cart(&mut self) -> Result<Vec<Item<'a>>> {
        let mut items = Vec::new();
        self.expect(b'{')?;
        if self.string()? != "items" {
            return Err(NOT_A_CART.into());
        }
        self.expect(b':')?;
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
        self.expect(b'}')?;
        match self.peek() {
            None => Ok(items),
            Some(_) => Err("something follows the cart".into()),
        }
    }

    /// quantity tries digits alone first, which are the usual spelling.
    fn quantity(&mut self) -> Result<i64> {
        self.peek();
        let rest = &self.text[self.at..];
        let (quantity, count) = self.digits();
        let usual = count == 1 || count > 1 && quantity <= MAX_QUANTITY && !rest.starts_with('0');
        if usual && matches!(self.peek(), Some(b',' | b'}')) {
            return Ok(quantity);
        }
        self.at = self.text.len() - rest.len();
        match (self.whole_number(), self.peek()) {
            (Some(quantity), Some(b',' | b'}')) => Ok(quantity),
            _ => Err(BAD_QUANTITY.into()),
        }
    }

    /// whole_number reads a whole number in any spelling: 3.0, 0.3e1 and 30e-1 are 3, and -0 is 0.
    fn whole_number(&mut self) -> Option<i64> {
        let minus = self.skip(b"-");
        let rest = &self.text[self.at..];
        // How many digits stand before the point, once the exponent has moved it.
        let (_, mut places) = self.digits();
        if places == 0 || places > 1 && rest.starts_with('0') {
            return None;
        }
        if self.skip(b".") && self.digits().1 == 0 {
            return None;
        }
        let mantissa = &rest[..rest.len() - (self.text.len() - self.at)];
        if self.skip(b"eE") {
            let down = self.skip(b"-");
            if !down {
                self.skip(b"+");
            }
            let (exponent, count) = self.digits();
            if count == 0 {
                return None;
            }
            places += if down { -exponent } else { exponent };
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
        let most = if minus { 0 } else { MAX_QUANTITY };
        Some(quantity).filter(|&q| q <= most)
    }

    /// digits reads a row of digits, and returns how many there were, too. Of a number above MAX_QUANTITY, the value
    /// is only known to be above it.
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

    /// skip goes over the next character if it is one of these.
    fn skip(&mut self, these: &[u8]) -> bool {
        let there = matches!(self.text.as_bytes().get(self.at), Some(c) if these.contains(c));
        self.at += usize::from(there);
        there
    }

    fn string(&mut self) -> Result<Cow<'a, str>> {
        self.expect(b'"')?;
        let rest = &self.text[self.at..];
        let n = plain(rest.as_bytes());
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
            // It is what decoders put where text was broken: two different SKUs could look the same.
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

/// plain counts the characters at the front of s that mean themselves: ASCII without control characters, quotes and
/// backslashes. It takes eight at once: loops by the byte are what takes the time in a module that counts its steps.
fn plain(s: &[u8]) -> usize {
    const ONES: u64 = 0x0101_0101_0101_0101;
    const TOPS: u64 = 0x8080_8080_8080_8080;
    let mut n = 0;
    for chunk in s.chunks_exact(8) {
        let v = u64::from_le_bytes(chunk.try_into().unwrap());
        let zeros = |v: u64| v.wrapping_sub(ONES);
        let low = v.wrapping_sub(ONES * 0x20);
        // A top bit for each byte that is not plain; beyond the first one there may be more.
        let found = (v | low | zeros(v ^ (ONES * 0x22)) | zeros(v ^ (ONES * 0x5c))) & TOPS;
        if found != 0 {
            return n + (found.trailing_zeros() / 8) as usize;
        }
        n += 8;
    }
    let is_plain = |c: &u8| (0x20..0x80).contains(c) && *c != b'"' && *c != b'\\';
    n + s[n..].iter().take_while(|c| is_plain(c)).count()
}

fn spell(items: &[Item<'_>]) -> String {
    let size: usize = items.iter().map(|i| i.sku.len() + 20).sum();
    let mut out = String::with_capacity(size + 16);
    out += r#"{"items":{"#;
    for (i, item) in items.iter().enumerate() {
        if i > 0 {
            out.push(',');
        }
        spell_string(&mut out, &item.sku);
        out.push(':');
        spell_number(&mut out, item.quantity);
    }
    out + "}}"
}

fn spell_number(out: &mut String, v: i64) {
    if v >= 10 {
        spell_number(out, v / 10);
    }
    out.push(char::from(b'0' + (v % 10) as u8));
}

/// spell_string spells as Go's encoding/json does: the short escapes, \u for other control characters and
/// for U+2028 and U+2029 (line ends to old JavaScript), the rest as it is.
fn spell_string(out: &mut String, text: &str) {
    out.push('"');
    let n = plain(text.as_bytes());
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

/// Frame takes fields off the front of a request: little-endian integers, and bytes after their length.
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
    let changes = f.u32()? & REQUEST_FLAG_CHANGES != 0;
    f.bytes()?; // keyspace
    f.bytes()?; // key
    let mut before = Some(Vec::new()).filter(|_| changes); // without an ancestor, there was no cart
    let mut siblings = Vec::new();
    for _ in 0..f.u32()? {
        let flags = f.u32()?;
        f.take(8)?; // time
        f.bytes()?; // content type
        let value = f.bytes()?;
        if flags & SIBLING_FLAG_ANCESTOR == 0 {
            siblings.push(parse_cart(value)?);
        } else if changes {
            before = parse_cart(value).ok();
        }
    }
    match f.0 {
        [] => Ok(spell(&merge(before.as_deref(), &siblings)?)),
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

/// dynamo_alloc makes room for a request. It is never freed: every merge begins with fresh memory.
#[no_mangle]
pub extern "C" fn dynamo_alloc(size: usize) -> *mut u8 {
    Box::leak(vec![0; size].into_boxed_slice()).as_mut_ptr()
}

/// dynamo_resolve_v1 returns the address of the answer in the upper half and its length in the lower.
///
/// # Safety
/// The request is what dynamo_alloc made room for.
#[no_mangle]
pub unsafe extern "C" fn dynamo_resolve_v1(request: *const u8, size: usize) -> u64 {
    let answer = match resolve(std::slice::from_raw_parts(request, size)) {
        Ok(merged) => response(STATUS_VALUE, CONTENT_TYPE, &merged),
        Err(message) => response(STATUS_ERROR, "", &message),
    };
    let answer = Box::leak(answer.into_boxed_slice());
    (answer.as_ptr() as u64) << 32 | answer.len() as u64
}
