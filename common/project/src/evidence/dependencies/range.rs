//! The upper limit of a range of versions, as pip, Pipenv and Poetry write it.

use common::pattern::pattern;

/// Stands for the last release of a series.
const LAST: u32 = u32::MAX;

/// The newest version that a range allows; none if it has no upper limit.
pub(super) fn newest_version(range: &str) -> Option<[u32; 3]> {
    let alternatives = range.split('|').filter(|alternative| !alternative.is_empty());
    let limits: Option<Vec<_>> = alternatives.map(lowest_limit).collect();
    limits?.into_iter().max()
}

/// The lowest upper limit among conditions that must all hold.
fn lowest_limit(conditions: &str) -> Option<[u32; 3]> {
    let condition = pattern!(r"(?:^|[\s,(])([<>=!~^]*)\s*v?(\d+(?:\.\d+)*)(\.\*|)");
    condition
        .captures_iter(conditions)
        .filter_map(|parts| {
            let (_, [operator, version, wildcard]) = parts.extract();
            let numbers: Vec<u32> = version.split('.').map_while(|number| number.parse().ok()).collect();
            match operator {
                "" | "=" | "==" if !wildcard.is_empty() => Some(fill(&numbers, LAST)),
                "" | "=" | "==" | "===" | "<=" => Some(fill(&numbers, 0)),
                "<" => last_before(&numbers),
                "~=" => Some(fill(numbers.split_last()?.1, LAST)),
                "~" => Some(fill(numbers.get(..2).unwrap_or(&numbers), LAST)),
                "^" => Some(fill(numbers.split_inclusive(|number| *number != 0).next()?, LAST)),
                _ => None,
            }
        })
        .min()
}

/// The last possible release before a version: any 4.x for `5.0`.
fn last_before(numbers: &[u32]) -> Option<[u32; 3]> {
    let position = numbers.iter().rposition(|number| *number != 0)?;
    let (last, series) = numbers.get(..=position)?.split_last()?;
    Some(fill(&[series, &[last.saturating_sub(1)]].concat(), LAST))
}

/// Three numbers, with `filler` in place of the missing numbers.
fn fill(numbers: &[u32], filler: u32) -> [u32; 3] {
    std::array::from_fn(|index| numbers.get(index).copied().unwrap_or(filler))
}
