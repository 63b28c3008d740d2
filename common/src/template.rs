//! Project templates: their questions, and the placeholders for the answers.

use std::collections::BTreeMap;

use crate::manifest::parse_foreign;

/// The file of a template with its questions.
pub const QUESTIONS_FILE: &str = "template.yml";

/// The placeholder for the application's name, which every template has.
pub const NAME: &str = "name";

/// The start of a placeholder, as in `{{pm:title}}`. No template engine uses it, so their files need no escapes.
const OPENING: &str = "{{pm:";

/// A question to the user.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Question {
    /// The name of its placeholder.
    pub name: String,
    /// The text to show.
    pub prompt: String,
    /// The answer if the user gives none. It may contain the placeholders of earlier questions.
    pub default: Option<String>,
}

/// Reads the questions of a template.
///
/// # Errors
/// The line, and what is wrong there.
pub fn questions(text: &str) -> Result<Vec<Question>, String> {
    let (root, _) =
        parse_foreign(text).map_err(|fault| format!("{QUESTIONS_FILE}:{}: {}", fault.line, fault.message))?;

    let expected = |line| {
        format!(
            "{QUESTIONS_FILE}:{line}: expected `questions`, a list with entries such as {{name: title, prompt: \
             The title, default: Shop}}"
        )
    };

    let list =
        root.get("questions").filter(|list| !list.items().is_empty()).ok_or_else(|| expected(root.position.line))?;

    list.items()
        .iter()
        .map(|node| {
            let text = |key| node.get(key)?.text().map(str::to_owned);
            let name = text("name").ok_or_else(|| expected(node.position.line))?;
            Ok(Question { prompt: text("prompt").unwrap_or_else(|| name.clone()), default: text("default"), name })
        })
        .collect()
}

/// Replaces the placeholders that have an answer. In pages, the answers are escaped, so that browsers and template
/// engines treat them as text.
pub fn fill(text: &str, answers: &BTreeMap<String, String>, file_name: &str) -> String {
    let is_page = [".html", ".htm", ".ejs", ".erb"].iter().any(|end| file_name.ends_with(end));
    let escape = |character: char| {
        if is_page && "&<>\"'{}".contains(character) {
            format!("&#{};", u32::from(character))
        } else {
            character.to_string()
        }
    };

    let mut parts = text.split(OPENING);
    let mut filled = parts.next().unwrap_or_default().to_owned();
    for part in parts {
        if let Some((name, rest)) = part.split_once("}}")
            && let Some(answer) = answers.get(name)
        {
            filled.extend(answer.chars().map(escape));
            filled.push_str(rest);
        } else {
            filled.push_str(OPENING);
            filled.push_str(part);
        }
    }

    filled
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn values_are_inserted_as_text_and_other_braces_are_untouched() {
        let answers = BTreeMap::from([("title".to_owned(), "<{{pm:title}}".to_owned())]);
        let text = "{{ user }} {{pm:title}} {{pm:other}}";

        assert_eq!(fill(text, &answers, "README.md"), "{{ user }} <{{pm:title}} {{pm:other}}");
        assert_eq!(fill(text, &answers, "base.html"), "{{ user }} &#60;&#123;&#123;pm:title&#125;&#125; {{pm:other}}");
    }
}
