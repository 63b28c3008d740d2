//! Ranges of versions, as npm, Composer, pip, Poetry and Bundler write them.

/// The operators. Each comes before the shorter operators that it begins with, so that the first match is the longest.
const OPERATORS: [&str; 12] = ["===", "==", "!=", ">=", "<=", "~>", "~=", ">", "<", "=", "^", "~"];

/// The numbers of a version, up to the first wildcard: `20.x` is `[20]`.
pub fn numbers(text: &str) -> Vec<u32> {
    text.trim_start_matches('v').split(['.', '-', '+', '@']).map_while(|part| part.parse().ok()).collect()
}

/// The numbers of a release; none for a preview such as `3.15.0rc2`.
pub fn release(text: &str) -> Option<Vec<u32>> {
    text.split('.').map(|part| part.parse().ok()).collect()
}

/// A version as text.
pub fn dotted(numbers: &[u32]) -> String {
    let parts: Vec<String> = numbers.iter().map(u32::to_string).collect();
    parts.join(".")
}

/// True for text that can be a version or a range.
pub fn is_valid(range: &str) -> bool {
    /// Room for a dozen alternatives.
    const LENGTH_MAX: usize = 200;

    if range == super::ANY {
        return true;
    }

    let is_allowed = |byte: u8| byte.is_ascii_digit() || b" .,|<>=!^~*xXv-".contains(&byte);
    let has_number = range.bytes().any(|byte| byte.is_ascii_digit());
    has_number && range.len() <= LENGTH_MAX && range.bytes().all(is_allowed)
}

/// The meaning of `~1.2`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Tilde {
    /// Any 1.2, as for npm and Poetry.
    SameMinor,
    /// Any 1 from 1.2 on, as for Composer.
    LastMayGrow,
}

/// True if a version is within a range.
pub fn allows(range: &str, tilde: Tilde, version: &[u32]) -> bool {
    range.split('|').filter(|alternative| !alternative.trim().is_empty()).any(|alternative| {
        let text = match alternative.split_once(" - ") {
            Some((lowest, highest)) => format!(">={lowest} <={highest}"),
            None => alternative.to_owned(),
        };

        let mut operator = "";
        text.split([' ', ',', '"', '\'']).filter(|word| !word.is_empty()).all(|word| {
            let explicit = OPERATORS.iter().find(|operator| word.starts_with(**operator));
            operator = explicit.copied().unwrap_or(operator);
            let bound = word.strip_prefix(operator).unwrap_or(word);
            // An operator may stand apart from its version.
            bound.is_empty() || satisfies(std::mem::take(&mut operator), &numbers(bound), version, tilde)
        })
    })
}

fn satisfies(operator: &str, bound: &[u32], version: &[u32], tilde: Tilde) -> bool {
    let order = version.iter().take(bound.len()).cmp(bound);
    let shares_prefix =
        |count: usize| version.iter().zip(bound).take(count).all(|(actual, required)| actual == required);

    match (operator, tilde) {
        (">=", _) => order.is_ge(),
        // For pip, 3.8.1 is greater than 3.8. Refusing too little does less harm than refusing too much.
        (">", _) => version > bound,
        ("<=", _) => order.is_le(),
        ("<", _) => order.is_lt(),
        ("!=", _) => order.is_ne(),
        ("^", _) => order.is_ge() && shares_prefix(1),
        ("~", Tilde::SameMinor) => order.is_ge() && shares_prefix(2),
        ("~" | "~>" | "~=", _) => order.is_ge() && shares_prefix(bound.len().saturating_sub(1).max(1)),
        _ => order.is_eq(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ranges_follow_the_rules_of_their_package_managers() {
        for (range, inside, outside) in [
            ("20.x || 22.x", "20.20.2", "21.0.0"),
            (">= 18 < 22", "21.9.0", "22.0.0"),
            ("18 - 20", "20.5.0", "21.0.0"),
            ("^7.4|^8.1", "8.2.7", "8.0.30"),
            ("~20.11.0", "20.11.1", "20.12.0"),
            ("~> 3.1", "3.4.1", "4.0.0"),
            ("~=3.11.2", "3.11.9", "3.12.0"),
            (">=3.9,!=3.11.*,<3.13", "3.12.1", "3.11.2"),
            ("<=3.12", "3.12.4", "3.13.0"),
            ("v20", "20.1.0", "2.0.0"),
        ] {
            let is_allowed = |version| allows(range, Tilde::SameMinor, &numbers(version));
            assert!(is_allowed(inside) && !is_allowed(outside), "{range}");
        }

        assert!(allows("~8.1", Tilde::LastMayGrow, &[8, 3, 0]));
        assert!(allows("*", Tilde::SameMinor, &[1]));
    }
}
