//! Prints `canonical_json` of each value on standard input, or nothing if it fails. A zero byte ends each value.

mod dynamo;

use std::io::{stdin, stdout, BufRead, Result, Write};

fn main() -> Result<()> {
    for value in stdin().lock().split(0) {
        stdout().write_all(&dynamo::canonical_json(&value?).unwrap_or_default())?;
        stdout().write_all(b"\0")?;
    }
    Ok(())
}
