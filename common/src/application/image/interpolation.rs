//! Replaces `${NAME}` and its variants, as compose files do.

/// Follows the name in a reference whose value is split into arguments, as in `${OPTIONS[@]}`.
pub const WORDS: &str = "[@]";

/// The most text to produce: the kernel's limit for one variable.
pub(super) const RESULT_MAX_BYTES: usize = 128 << 10;

/// The deepest nesting of defaults; real files have three levels.
const DEPTH_MAX: usize = 16;

/// The result of [`interpolate`].
#[derive(Debug, Default, PartialEq, Eq)]
pub struct Interpolated {
    /// The text, in which variables without a value are empty.
    pub text: String,
    /// The variables whose values it contains.
    pub used: Vec<String>,
    /// The variables with neither a value nor a default.
    pub missing: Vec<String>,
    /// The variables without a value that are required, as in `${NAME:?reason}`.
    pub required: Vec<String>,
}

/// Replaces `$NAME`, `${NAME}`, `${NAME:-default}`, `${NAME:+other}`, `${NAME:?reason}` and `$$`. Without the colon,
/// an empty value counts as set.
pub fn interpolate(template: &str, value_of: &dyn Fn(&str) -> Option<String>) -> Interpolated {
    let mut result = Interpolated::default();
    result.add(template, value_of, 0);
    result
}

/// A part of a template.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Part<'a> {
    /// Text, without escapes.
    Text(&'a str),
    /// A reference.
    Reference {
        /// The name of the variable.
        name: &'a str,
        /// The rest between the braces, such as `:-default`.
        modifier: &'a str,
    },
}

/// The parts of a template, without those inside of modifiers.
pub fn parts(template: &str) -> impl Iterator<Item = Part<'_>> {
    let mut rest = template;
    std::iter::from_fn(move || {
        let Some(after) = rest.strip_prefix('$') else {
            let text;
            (text, rest) = rest.split_at_checked(rest.find('$').unwrap_or(rest.len()))?;
            return (!text.is_empty()).then_some(Part::Text(text));
        };

        let SplitReference { name, modifier, rest: next } = split_reference(after);
        if name.is_empty() {
            rest = after.strip_prefix('$').unwrap_or(after);
            return Some(Part::Text("$"));
        }
        rest = next;
        Some(Part::Reference { name, modifier })
    })
}

/// The names of all variables that a template may use.
pub fn names(template: &str) -> Vec<String> {
    let mut names = Vec::new();
    let mut pending = vec![(template, 0_usize)];
    while let Some((template, depth)) = pending.pop() {
        if depth > DEPTH_MAX {
            continue;
        }
        for part in parts(template) {
            if let Part::Reference { name, modifier } = part {
                names.push(name.to_owned());
                pending.push((modifier, depth.saturating_add(1)));
            }
        }
    }
    names
}

impl Interpolated {
    fn add(&mut self, template: &str, value_of: &dyn Fn(&str) -> Option<String>, depth: usize) {
        for part in parts(template) {
            let (name, modifier) = match part {
                Part::Text(text) => {
                    self.text.push_str(text);
                    continue;
                }
                Part::Reference { .. } if depth > DEPTH_MAX || self.text.len() > RESULT_MAX_BYTES => {
                    continue;
                }
                Part::Reference { name, modifier } => (name, modifier.trim_start_matches(WORDS)),
            };

            // With a colon, an empty value counts as unset.
            let value = value_of(name).filter(|value| !(value.is_empty() && modifier.starts_with(':')));
            match (value, modifier.trim_start_matches(':').split_at_checked(1)) {
                (Some(_), Some(("+", replacement))) => {
                    self.used.push(name.to_owned());
                    self.add(replacement, value_of, depth.saturating_add(1));
                }
                (Some(value), _) => {
                    self.used.push(name.to_owned());
                    self.text.push_str(&value);
                }
                (None, Some(("-", default))) => {
                    self.add(default, value_of, depth.saturating_add(1));
                }
                (None, Some(("+", _))) => {}
                (None, Some(("?", _))) => self.required.push(name.to_owned()),
                (None, _) => self.missing.push(name.to_owned()),
            }
        }
    }
}

/// The text after a `$`, split into a reference and the text that follows it.
struct SplitReference<'a> {
    /// Empty if there is no reference.
    name: &'a str,
    modifier: &'a str,
    rest: &'a str,
}

fn split_reference(text: &str) -> SplitReference<'_> {
    let Some(inner) = text.strip_prefix('{') else {
        let (name, rest) = split_name(text);
        return SplitReference { name, modifier: "", rest };
    };
    let (name, rest) = split_name(inner);
    if name.is_empty() {
        return SplitReference { name: "", modifier: "", rest: text };
    }

    let mut open_braces = 1_usize;
    let end = rest.find(|character| {
        open_braces = match character {
            '{' => open_braces.saturating_add(1),
            '}' => open_braces.saturating_sub(1),
            _ => open_braces,
        };
        open_braces == 0
    });

    // An unclosed brace takes the rest of the text, which keeps the time linear.
    let (modifier, rest) = end.and_then(|end| rest.split_at_checked(end)).unwrap_or((rest, ""));
    SplitReference { name, modifier, rest: rest.strip_prefix('}').unwrap_or(rest) }
}

fn split_name(text: &str) -> (&str, &str) {
    if text.starts_with(|first: char| first.is_ascii_digit()) {
        return ("", text);
    }
    let end = text.find(|character: char| !character.is_ascii_alphanumeric() && character != '_');
    end.and_then(|end| text.split_at_checked(end)).unwrap_or((text, ""))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn interpolated(template: &str) -> Interpolated {
        interpolate(template, &|name| match name {
            "SET" => Some("$value".to_owned()),
            "EMPTY" => Some(String::new()),
            _ => None,
        })
    }

    #[test]
    fn every_compose_variable_syntax_is_interpolated() {
        for (template, expected) in [
            ("$SET/${SET}s", "$value/$values"),
            ("${EMPTY:-a}${EMPTY-b}${UNSET-c}", "ac"),
            ("${UNSET:-${OTHER:-x}}y", "xy"),
            ("${SET:+on}${UNSET:+on}", "on"),
            ("$$SET $2y$ é$", "$SET $2y$ é$"),
        ] {
            assert_eq!(interpolated(template).text, expected, "{template}");
        }
    }

    #[test]
    fn variables_without_a_value_are_reported() {
        let result = interpolated("$A ${B:?set it} ${C:-} $SET");

        assert_eq!((result.missing, result.required), (vec!["A".to_owned()], vec!["B".to_owned()]));
        assert_eq!(result.used, ["SET"]);
    }
}
