//! Simplifies schemas for programs that generate clients.

use schemars::Schema;
use serde_json::{Value, json};

/// Simplifies one schema; the caller visits the schemas inside it.
pub(super) fn simplify(schema: &mut Schema) {
    if let Some(Value::String(text)) = schema.get_mut("description") {
        *text = without_links(text);
    }
    convert_to_enum(schema);
}

/// Converts a `oneOf` of string constants into an `enum`, whose description explains each value. Given a `oneOf`, a
/// generator may write a client that understands only the first schema.
fn convert_to_enum(schema: &mut Schema) {
    let Some(Value::Array(choices)) = schema.get("oneOf") else {
        return;
    };
    let text_of = |choice: &Value| Some(choice.get("const")?.as_str()?.to_owned());
    let Some(texts) = choices.iter().map(text_of).collect::<Option<Vec<_>>>() else {
        return;
    };

    let mut description = schema.get("description").and_then(Value::as_str).unwrap_or_default().to_owned();
    description.push('\n');
    for (text, choice) in texts.iter().zip(choices) {
        let doc = choice.get("description").and_then(Value::as_str).unwrap_or_default();
        let meaning = without_links(doc).replace('\n', " ");
        description.push_str(&format!("\n- `{text}`: {meaning}"));
    }

    schema.remove("oneOf");
    schema.insert("type".to_owned(), json!("string"));
    schema.insert("enum".to_owned(), json!(texts));
    schema.insert("description".to_owned(), json!(description));
}

/// Replaces links to other parts of the source with their names.
pub(super) fn without_links(text: &str) -> String {
    let mut parts = text.split("[`");
    let mut plain = parts.next().unwrap_or_default().to_owned();
    for part in parts {
        plain.push('`');
        let Some((name, rest)) = part.split_once("`]") else {
            plain.push_str(part);
            continue;
        };
        plain.push_str(name);
        plain.push('`');
        let target = rest.strip_prefix('(').and_then(|rest| rest.split_once(')'));
        plain.push_str(target.map_or(rest, |(_, rest)| rest));
    }

    plain
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn choice_of_strings_becomes_a_documented_enum() {
        let mut schema: Schema = json!({
            "description": "Where a [`Job`](crate::Job) is.",
            "oneOf": [
                { "const": "waiting", "type": "string", "description": "Not begun:\nsee [`Job`]." },
                { "const": "done", "type": "string" },
            ],
        })
        .try_into()
        .unwrap();

        simplify(&mut schema);

        let expected = json!({
            "description": "Where a `Job` is.\n\n- `waiting`: Not begun: see `Job`.\n- `done`: ",
            "enum": ["waiting", "done"],
            "type": "string",
        });
        assert_eq!(schema.to_value(), expected);
    }

    #[test]
    fn choice_that_includes_other_types_is_left_unchanged() {
        let choice = json!({ "oneOf": [{ "const": "a" }, { "type": "object" }] });
        let mut schema: Schema = choice.clone().try_into().unwrap();

        simplify(&mut schema);

        assert_eq!(schema.to_value(), choice);
    }
}
