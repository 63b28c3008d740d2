//! Decides which responses are worth compressing, for routers and for the static runtime.

/// The smallest body to compress. Smaller bodies fit into one packet anyway.
pub const MIN_BYTES: u64 = 1 << 10;

/// True for a `Content-Type` that compresses well.
pub fn compresses_well(content_type: &str) -> bool {
    let media_type = content_type.split(';').next().unwrap_or_default().trim().to_ascii_lowercase();

    let is_text = media_type.starts_with("text/") && media_type != "text/event-stream";
    let is_structured_text =
        ["json", "xml", "javascript"].iter().any(|end| media_type.ends_with(end)) && !media_type.contains("grpc");
    let is_uncompressed_binary = ["application/wasm", "font/ttf", "font/otf"].contains(&media_type.as_str());

    is_text || is_structured_text || is_uncompressed_binary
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
