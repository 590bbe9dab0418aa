//! This resolver merges a number of votes, such as `5`. Concurrent changes add up.
//!
//! For JSON documents, run `cargo add serde_json --features float_roundtrip`. Without that feature,
//! parsing can change the last digit of a float. Mark your types `#[serde(deny_unknown_fields)]`.
//! Equal values must give equal bytes, so do not write a `HashMap`, whose order varies.
//! Clients spell equal data differently, so pass JSON through `dynamo::canonical_json` before you compare its text.

mod dynamo;

use dynamo::{Response, Update};

// The store refuses a value for which `validate` fails. Every upload tests the resolver on the samples.
// A delete counts as a change to `empty`, so it removes the votes that it has seen.
dynamo::export_merge3!(
    merge3,
    validate = decode,
    samples = [
        include_bytes!("../samples/ancestor.json"),
        include_bytes!("../samples/a.json"),
        include_bytes!("../samples/b.json"),
    ],
    empty = b"0"
);
dynamo::export_update!(update, operations = [b"1", b"-2"]);

/// Two clients have read `base`, and have written `older` and `newer`. `base` is None for a new key.
/// After an error, which may have any printable type, nothing is lost: readers get both values.
fn merge3(base: Option<&[u8]>, older: &[u8], newer: &[u8]) -> Result<Vec<u8>, String> {
    let before = base.map_or(Ok(0), decode)?;
    encode(decode(older)? + decode(newer)? - before)
}

/// Runs the body of a POST, a number to add. Remove it if clients only read and write whole values.
fn update(request: &Update) -> Result<Response, String> {
    let votes = request.value.as_ref().map_or(Ok(0), |s| decode(s.value))?;
    encode(votes + decode(request.operation.value)?).map(Response::json)
}

fn decode(value: &[u8]) -> Result<i128, String> {
    let votes = String::from_utf8_lossy(value).trim().parse::<i64>();
    votes.map(i128::from).map_err(|e| format!("not a number of votes: {e}"))
}

fn encode(votes: i128) -> Result<Vec<u8>, String> {
    let votes = i64::try_from(votes).map_err(|_| "the number of votes is out of range")?;
    Ok(votes.to_string().into())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn both_changes_count() {
        assert_eq!(merge3(Some(b"5"), b"6", b"7"), Ok("8".into()));
    }

    #[test]
    fn two_clients_create_the_key() {
        assert_eq!(merge3(None, b"6", b"7"), Ok("13".into()));
    }
}
