//! This resolver merges a number of votes, such as `5`. Concurrent changes add up.
//!
//! For JSON documents, run `cargo add serde_json`. Equal values must give equal bytes, so do not
//! write a `HashMap`, whose order varies.

mod dynamo;

use dynamo::{Ancestor, Request, Response, Update};

// Every upload tests the merge laws on the samples.
dynamo::export_merge!(
    merge,
    samples = [
        include_bytes!("../samples/ancestor.json"),
        include_bytes!("../samples/a.json"),
        include_bytes!("../samples/b.json"),
    ]
);
dynamo::export_update!(update, operations = [b"1", b"-2"]);

/// Must be deterministic. If it returns an error, nothing is lost: readers get all siblings.
fn merge(request: &Request) -> Result<Response, String> {
    let counts = request.siblings.iter().map(|s| decode(s.value));
    let counts = counts.collect::<Result<Vec<_>, _>>()?;
    let before = match &request.ancestor {
        Ancestor::Value(ancestor) => decode(ancestor.value).map_err(|e| format!("ancestor: {e}"))?,
        Ancestor::NoValue => 0,
        // The changes are unknown. The largest count is the same in any order, and also if a value
        // is merged twice.
        Ancestor::Unknown => return encode(counts.into_iter().max().unwrap_or(0)),
    };
    encode(counts[0] + counts[1] - before)
}

/// Runs the body of a POST, a number to add. Remove it if clients only read and write whole values.
fn update(request: &Update) -> Result<Response, String> {
    let votes = request.value.as_ref().map_or(Ok(0), |s| decode(s.value))?;
    encode(votes + decode(request.operation.value)?)
}

fn decode(value: &[u8]) -> Result<i128, String> {
    let votes = String::from_utf8_lossy(value).trim().parse::<i64>();
    votes.map(i128::from).map_err(|e| format!("not a number of votes: {e}"))
}

fn encode(votes: i128) -> Result<Response, String> {
    let votes = i64::try_from(votes).map_err(|_| "the number of votes is out of range")?;
    Ok(Response::json(votes.to_string()))
}

#[cfg(test)]
mod tests {
    use super::*;
    use dynamo::Sibling;

    fn sibling(value: &str) -> Sibling<'_> {
        Sibling { value: value.as_bytes(), ..Default::default() }
    }

    #[test]
    fn merges_votes() {
        let cases = [(Ancestor::Value(sibling("5")), "8"), (Ancestor::NoValue, "13"), (Ancestor::Unknown, "7")];
        for (ancestor, want) in cases {
            let request = Request { ancestor, siblings: vec![sibling("6"), sibling("7")], ..Default::default() };
            assert_eq!(merge(&request), Ok(Response::json(want)));
        }
    }
}
