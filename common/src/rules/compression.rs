//! Decides which responses are worth compressing, for routers and for the static runtime.

/// Smaller bodies fit into one packet anyway.
pub const MIN_BYTES: u64 = 1 << 10;

/// True for a `Content-Type` that compresses well.
pub fn compresses_well(content_type: &str) -> bool {
    let kind = content_type.split(';').next().unwrap_or_default().trim().to_ascii_lowercase();
    kind.starts_with("text/") && kind != "text/event-stream"
        || ["json", "xml", "javascript"].iter().any(|end| kind.ends_with(end)) && !kind.contains("grpc")
        || ["application/wasm", "font/ttf", "font/otf"].contains(&kind.as_str())
}

/// True if these values of `Accept-Encoding` allow gzip.
pub fn accepts_gzip<'a>(values: impl Iterator<Item = &'a str>) -> bool {
    let mut accepts_any = false;
    for coding in values.flat_map(|value| value.split(',')) {
        let (name, weight) = coding.split_once(';').unwrap_or((coding, ""));
        let weight = weight.split_once('=').and_then(|(_, weight)| weight.trim().parse::<f32>().ok());
        let is_accepted = weight.is_none_or(|weight| weight > 0.0);
        if name.trim().eq_ignore_ascii_case("gzip") {
            return is_accepted;
        }
        accepts_any |= name.trim() == "*" && is_accepted;
    }
    accepts_any
}
