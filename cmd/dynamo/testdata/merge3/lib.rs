mod dynamo;

dynamo::export_merge3!(merge3, validate = validate, empty = b"-");

fn merge3(base: Option<&[u8]>, older: &[u8], newer: &[u8]) -> Result<Vec<u8>, Box<dyn std::error::Error>> {
    match older {
        b"!" => Err("refused".into()),
        b"0" => Ok("-".into()),
        _ => Ok([base.unwrap_or(b"-"), older, newer].concat()),
    }
}

fn validate(value: &[u8]) -> Result<(), &'static str> {
    match value {
        b"#" | b"-" | b"" => Err("invalid"),
        _ => Ok(()),
    }
}
