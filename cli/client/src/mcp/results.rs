//! A command's output for an agent: masked, short enough for its context, and always complete JSON.

use std::collections::BTreeSet;

use serde_json::{Deserializer, Value, json};

use crate::error::{mask_strings, mask_url_passwords};
use crate::terminal::output::Format;

/// The longest output: enough for the status of several hundred applications.
const OUTPUT_MAX_BYTES: usize = 32 << 10;
/// The limit for the progress, and for each field of an error. A build can print megabytes.
const DETAIL_MAX_BYTES: usize = 8 << 10;
const TOO_LARGE: &str = "[too large: ask for less, or leave out `--format json` to get a summary]";

/// Turns output into results.
pub(super) struct Presenter {
    /// The token, and the secrets that the agent has sent.
    pub(super) secrets: BTreeSet<String>,
}

impl Presenter {
    /// The result of a command as a JSON value, so that no output can pose as text outside of that value.
    pub(super) fn result(&self, format: Format, stdout: &str, stderr: &str) -> Value {
        let output = match format {
            Format::Human => json!(stdout),
            Format::Json => parse(stdout),
        };
        let mut result = json!({ "output": self.fit(output, OUTPUT_MAX_BYTES), "errors": "" });

        let mut lines: Vec<&str> = stderr.lines().collect();
        let last_line = parse(lines.last().unwrap_or(&""));
        if let Some(error) = last_line["error"].as_object() {
            let fields = error.iter().map(|(key, field)| (key, self.fit(field.clone(), DETAIL_MAX_BYTES)));
            result["errors"] = json!({ "error": fields.collect::<Value>() });
            lines.pop();
        }

        let points =
            lines.iter().filter_map(|line| line.strip_prefix("protected: ")).filter(|note| note.contains("--restore"));
        result["points"] = self.fit(points.collect(), DETAIL_MAX_BYTES);
        result["progress"] = json!(self.text(&lines.join("\n")));
        result
    }

    /// Masks and shortens a message.
    pub(super) fn text(&self, text: &str) -> String {
        shorten(mask_url_passwords(&self.mask(text)), DETAIL_MAX_BYTES)
    }

    fn mask(&self, text: &str) -> String {
        // In reverse order, a secret comes before the shorter secrets that it begins with.
        self.secrets.iter().rev().fold(text.to_owned(), |text, secret| text.replace(secret, "***"))
    }

    fn fit(&self, mut value: Value, max_bytes: usize) -> Value {
        mask_strings(&mut value, &|text| self.mask(text));
        match value {
            Value::String(text) => json!(shorten(text, max_bytes)),
            value if value.to_string().len() > max_bytes => json!(TOO_LARGE),
            value => value,
        }
    }
}

/// Parses one JSON value, or several values as an array. The JSON is invalid only if it did not fit into the buffer.
fn parse(text: &str) -> Value {
    match Deserializer::from_str(text).into_iter::<Value>().collect::<Result<Vec<_>, _>>() {
        Ok(values) if values.is_empty() => json!(""),
        Ok(mut values) if values.len() == 1 => values.remove(0),
        Ok(values) => Value::Array(values),
        Err(_) => json!(TOO_LARGE),
    }
}

/// Leaves out the middle of a long text, in whole lines where possible.
fn shorten(text: String, max_bytes: usize) -> String {
    if text.len() <= max_bytes {
        return text;
    }
    let start = &text[..text.floor_char_boundary(max_bytes / 2)];
    let end = text[text.ceil_char_boundary(text.len() - max_bytes / 2)..].trim_end();
    let start = start.rsplit_once('\n').map_or(start, |(lines, _)| lines);
    let end = end.split_once('\n').map_or(end, |(_, lines)| lines);
    format!("{start}\n[the middle is left out]\n{end}")
}

#[cfg(test)]
mod tests {
    use super::*;

    fn present(format: Format, stdout: &str, stderr: &str) -> Value {
        let secrets = BTreeSet::from(["4711".to_owned()]);
        Presenter { secrets }.result(format, stdout, stderr)
    }

    /// B18
    #[test]
    fn json_is_complete_or_left_out() {
        let output = |text: &str| present(Format::Json, text, "")["output"].take();

        assert_eq!(output("{}\n{}\n"), json!([{}, {}]));
        assert_eq!(output("[147110, \"4711\"]"), json!([147_110, "***"]));
        assert_eq!(output(&json!(vec!["shop"; 9000]).to_string()), TOO_LARGE);
        assert_eq!(output("[{\"name\":"), TOO_LARGE);
    }

    /// B18
    #[test]
    fn long_text_keeps_its_first_and_last_lines() {
        let text = format!("first\n{}last\n", "ééé\n".repeat(9000));

        let result = present(Format::Human, &text, "");

        let mut lines: Vec<&str> = result["output"].as_str().unwrap().lines().collect();
        lines.dedup();
        assert_eq!(lines, ["first", "ééé", "[the middle is left out]", "ééé", "last"]);
    }

    /// B18
    #[test]
    fn point_and_error_code_survive_a_long_build() {
        let build = "compiling\n".repeat(9000);
        let point = "to undo this: `pm protect shop --restore 3`";
        let error = json!({ "error": { "code": "job_failed", "output": build } });
        let stderr = format!("{build}protected: {point}\n{build}{error}\n");

        let result = present(Format::Human, "", &stderr);

        assert_eq!(result["points"], json!([point]));
        assert_eq!(result["errors"]["error"]["code"], "job_failed");
        assert!(result.to_string().len() < OUTPUT_MAX_BYTES);
    }
}
