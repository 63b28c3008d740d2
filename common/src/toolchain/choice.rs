//! The choice of an exact version among the available versions.

use super::range::{dotted, numbers};
use super::{Tool, ToolSpec};
use crate::time::Timestamp;

/// How well a version suits a request. The highest rank wins, and each field outweighs all fields below it.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct VersionRank {
    /// True if the request prefers the version's series.
    is_preferred: bool,
    /// False for a series after the default series, which is too new to be a safe guess.
    is_mature: bool,
    /// True for a series with long-term support. This counts only for tools with a default series.
    is_long_term: bool,
    version: Vec<u32>,
}

impl Tool {
    /// The best of the `available` versions for a request. If the request names a patch release that is not available,
    /// the result is the nearest newer release of its series, or else the nearest older release.
    pub fn choose<'a>(&self, request: &ToolSpec, available: &'a [Vec<u32>]) -> Option<&'a [u32]> {
        let default = self.default_series.map(numbers);
        let preferred = request.series.as_deref().map(numbers);
        let rank = |version: &&Vec<u32>| {
            let series = self.series(version);
            let has_support = self.support.iter().any(|long_term| numbers(long_term.series) == series);
            VersionRank {
                is_preferred: preferred.as_deref() == Some(series),
                is_mature: default.as_deref().is_none_or(|default| series <= default),
                is_long_term: has_support && default.is_some(),
                version: (*version).clone(),
            }
        };

        let best_allowed = available.iter().filter(|version| self.allows(&request.wanted, version)).max_by_key(rank);
        best_allowed.or_else(|| self.nearest(&request.wanted, available)).map(Vec::as_slice)
    }

    fn nearest<'a>(&self, wanted: &str, available: &'a [Vec<u32>]) -> Option<&'a Vec<u32>> {
        let requested = first_version(wanted);
        let series = requested.get(..self.series_length)?;
        let same_series = || available.iter().filter(|version| version.starts_with(series));
        let next_newer = same_series().filter(|version| **version > requested).min();
        next_newer.or_else(|| same_series().max())
    }

    /// The newest patch release after a version that its request allows.
    pub fn newer_patch_release(&self, wanted: &str, version: &[u32], available: &[Vec<u32>]) -> Option<String> {
        let newest = available
            .iter()
            .filter(|candidate| candidate.starts_with(self.series(version)))
            .filter(|candidate| self.allows(wanted, candidate))
            .max()?;
        (newest.as_slice() > version).then(|| dotted(newest))
    }

    /// The lines that tell a user about a chosen version: first the choice, then any warnings.
    pub fn explain(&self, wanted: &str, version: &[u32], now: Timestamp) -> Vec<String> {
        let chosen = format!("{} {}", self.title, dotted(version));
        let series = dotted(self.series(version));

        let choice = if self.allows(wanted, version) {
            format!("using {chosen} for `{wanted}`")
        } else if version > first_version(wanted).as_slice() {
            format!("using {chosen}, the nearest newer release, because `{wanted}` is not available")
        } else {
            format!(
                "warning: using {chosen}, which is older than `{wanted}`, because no newer release of {series} \
                 is available"
            )
        };

        let mut lines = vec![choice];
        if self.has_ended(version, now) {
            lines.push(format!("warning: {} {series} is past its end of life", self.title));
        }
        if self.unpatched.contains(&series.as_str()) {
            lines.push(format!(
                "warning: conda-forge's builds of {} {series} lack security fixes: prefer {}",
                self.title,
                self.default_series.unwrap_or("a newer series")
            ));
        }

        lines
    }
}

/// The first version that a range names.
fn first_version(range: &str) -> Vec<u32> {
    let text = range.trim_start_matches(|character: char| !character.is_ascii_digit());
    numbers(text.split([' ', ',', '|']).next().unwrap_or_default())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::toolchain::range;

    const NODE: &str = "18.20.5 20.11.0 20.20.2 22.11.0 22.22.3 24.16.0 25.8.2 26.10.0 27.0.0";

    fn choose(name: &str, wanted: &str, available: &str) -> Option<String> {
        let available: Vec<Vec<u32>> = available.split(' ').filter_map(range::release).collect();
        Tool::find(name)?.choose(&ToolSpec::new(name, wanted), &available).map(dotted)
    }

    fn today() -> Timestamp {
        Timestamp::parse("2026-12-30T00:00:00Z").unwrap()
    }

    #[test]
    fn range_gets_the_current_long_term_release_that_fits() {
        for (wanted, expected) in [
            ("latest", Some("24.16.0")),
            (">=18", Some("24.16.0")),
            (">=25", Some("26.10.0")),
            (">=18 <26", Some("24.16.0")),
            ("^20.19 || ^22.12", Some("22.22.3")),
            ("25", Some("25.8.2")),
            (">=27", Some("27.0.0")),
            ("19", None),
        ] {
            assert_eq!(choose("node", wanted, NODE).as_deref(), expected, "{wanted}");
        }

        let python = choose("python", ">=3.9", "3.13.16 3.14.8 3.15.0rc2 3.15.1");
        assert_eq!(python.unwrap(), "3.14.8");
        assert_eq!(choose("go", ">=1.21", "1.26.3 1.27.1").unwrap(), "1.27.1");
    }

    #[test]
    fn missing_patch_release_is_replaced_by_the_nearest_newer_one_or_else_an_older_one() {
        let node = Tool::find("node").unwrap();
        for (wanted, expected, line) in [
            ("22.11.0", "22.11.0", "using Node.js 22.11.0 for `22.11.0`"),
            ("v22.3.0", "22.11.0", "using Node.js 22.11.0, the nearest newer"),
            ("~22.12.0", "22.22.3", "using Node.js 22.22.3, the nearest newer"),
            ("22.30.1", "22.22.3", "warning: using Node.js 22.22.3, which is older"),
        ] {
            assert_eq!(choose("node", wanted, NODE).unwrap(), expected, "{wanted}");
            let lines = node.explain(wanted, &numbers(expected), today());
            assert!(matches!(&lines[..], [only] if only.starts_with(line)), "{lines:?}");
        }
    }

    #[test]
    fn update_stays_in_its_series_and_within_the_request() {
        let node = Tool::find("node").unwrap();
        let available: Vec<Vec<u32>> = NODE.split(' ').map(numbers).collect();
        let request = ToolSpec { series: Some("22".to_owned()), ..ToolSpec::new("node", "latest") };

        assert_eq!(node.choose(&request, &available).unwrap(), [22, 22, 3]);
        let after_default = ToolSpec { series: Some("26".to_owned()), ..request };
        assert_eq!(node.choose(&after_default, &available).unwrap(), [26, 10, 0]);
        assert_eq!(node.newer_patch_release("latest", &[22, 11, 0], &available).unwrap(), "22.22.3");
        assert_eq!(node.newer_patch_release("22.11.0", &[22, 11, 0], &available), None);
    }

    #[test]
    fn ended_and_unpatched_series_get_a_warning() {
        let has_ended = |name, version| Tool::find(name).unwrap().has_ended(&numbers(version), today());
        let ended =
            ["18.20.5", "20.20.2", "22.1.0", "25.8.2", "26.1.0", "28.0.0"].map(|version| has_ended("node", version));
        let ruby = Tool::find("ruby").unwrap().explain("3.3", &[3, 3, 6], today());

        assert_eq!(ended, [true, true, false, true, false, false]);
        assert!(!has_ended("rust", "1.60.0"));
        assert!(ruby.concat().contains("Ruby 3.3 lack security fixes"), "{ruby:?}");
    }
}
