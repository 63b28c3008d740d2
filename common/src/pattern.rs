//! Regular expressions that are compiled once.

pub use regex::Regex;

/// A `&'static Regex` for a constant expression.
#[macro_export]
macro_rules! compiled_pattern {
    ($expression:expr) => {{
        static COMPILED: std::sync::LazyLock<$crate::pattern::Regex> =
            std::sync::LazyLock::new(|| $crate::pattern::compile($expression));
        &*COMPILED
    }};
}
pub use compiled_pattern as pattern;

/// Compiles a constant expression, with ASCII classes, because Unicode classes are slow to compile and to match.
pub fn compile(expression: &str) -> Regex {
    let ascii = expression.replace(r"\w", "[[:word:]]").replace(r"\d", "[0-9]").replace(r"\b", r"(?-u:\b)");
    Regex::new(&ascii).expect("the expression is a valid constant")
}

/// The text of the first group that took part in the first match.
pub fn capture<'a>(pattern: &Regex, text: &'a str) -> Option<&'a str> {
    let groups = pattern.captures(text)?;
    Some(groups.iter().skip(1).flatten().next()?.as_str())
}
