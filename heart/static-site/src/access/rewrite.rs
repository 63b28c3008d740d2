//! Evaluates rewrite rules that protect files, because Grav, Pico and many others have no other protection.
//!
//! A rule protects a file if it refuses requests (`[F]`, `[G]`, `[R=404]`), or if another file answers instead, such
//! as `index.php`. Redirects, and other versions of the same file (`$1.webp`), do not affect access.

mod condition;

use fancy_regex::Regex;

use super::super::visitor::Visitor;
use super::pattern;

use condition::Condition;

/// The rules of one `.htaccess`.
#[derive(Debug, Default)]
pub(super) struct Rewrites {
    /// True if the file has any rewrite directive. Then the rules of outer directories are ignored.
    is_present: bool,
    is_enabled: bool,
    /// The conditions of the next rule.
    conditions: Vec<Condition>,
    rules: Vec<Rule>,
}

#[derive(Debug)]
struct Rule {
    conditions: Vec<Condition>,
    pattern: Pattern,
    effect: Effect,
    is_last: bool,
    /// How many of the following rules to skip if this rule applies.
    skips: usize,
}

#[derive(Debug, PartialEq, Eq)]
enum Effect {
    Nothing,
    Refuse,
    /// The file at this path answers instead.
    Replace(String),
}

#[derive(Debug)]
struct Pattern {
    regex: Regex,
    is_negated: bool,
}

/// The request to evaluate.
pub(super) struct Request<'a> {
    pub(super) visitor: Visitor<'a>,
    /// The value of `REQUEST_URI`.
    pub(super) uri: &'a str,
    /// The path relative to the document root.
    pub(super) path: &'a str,
    /// The rest of the URI after a script. The patterns of rules see it after the path.
    pub(super) path_info: &'a str,
    /// Whether a path relative to the document root is a file; none if it does not exist.
    pub(super) is_file: &'a dyn Fn(&str) -> Option<bool>,
}

/// The result of the rules for a request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum RewriteOutcome {
    Served,
    Hidden,
    Refused,
}

/// Evaluates the files of all directories that apply to a request, the outermost first.
pub(super) fn evaluate<'a>(
    files: impl DoubleEndedIterator<Item = (&'a str, &'a Rewrites)>,
    request: &Request<'_>,
) -> RewriteOutcome {
    let innermost = files.rev().find(|(_, rewrites)| rewrites.is_present);
    innermost.map_or(RewriteOutcome::Served, |(directory, rewrites)| rewrites.evaluate(directory, request))
}

impl Rewrites {
    /// Parses a directive. Returns false if it protects files, but cannot be evaluated.
    pub(super) fn read(&mut self, directive: &str, args: &[String]) -> bool {
        self.is_present = true;

        let flags = args.get(2).map(|flags| flags.to_ascii_lowercase()).unwrap_or_default();
        let flags: Vec<&str> = flags.trim_matches(['[', ']']).split(',').map(str::trim).collect();
        match (directive, args) {
            ("rewriteengine", [state, ..]) => self.is_enabled = state.eq_ignore_ascii_case("on"),
            ("rewritecond", [text, test, ..]) => {
                self.conditions.push(Condition::of(text, test, &flags));
            }
            ("rewriterule", [pattern, target, ..]) => {
                let conditions = std::mem::take(&mut self.conditions);
                let Some(rule) = Rule::of(conditions, pattern, target, &flags) else {
                    return false;
                };
                let has_unknown = rule.conditions.iter().any(Condition::is_unknown);
                let is_supported = rule.effect == Effect::Nothing || !has_unknown;
                self.rules.push(rule);
                return is_supported;
            }
            _ => {}
        }
        true
    }

    fn evaluate(&self, directory: &str, request: &Request<'_>) -> RewriteOutcome {
        if !self.is_enabled {
            return RewriteOutcome::Served;
        }

        let relative = request.path.strip_prefix(directory).unwrap_or(request.path).trim_start_matches('/');
        let matched = format!("{relative}{}", request.path_info);
        let mut rules = self.rules.iter();
        while let Some(rule) = rules.next() {
            let Some(groups) = rule.pattern.find(&matched) else {
                continue;
            };
            if !condition::are_met(&rule.conditions, &groups, request) {
                continue;
            }

            match &rule.effect {
                Effect::Refuse => return RewriteOutcome::Refused,
                Effect::Replace(path) if path != relative && path != request.path => {
                    return RewriteOutcome::Hidden;
                }
                Effect::Replace(_) | Effect::Nothing if rule.is_last => break,
                Effect::Replace(_) | Effect::Nothing => {}
            }
            for _ in 0..rule.skips {
                rules.next();
            }
        }
        RewriteOutcome::Served
    }
}

impl Rule {
    fn of(conditions: Vec<Condition>, pattern: &str, target: &str, flags: &[&str]) -> Option<Self> {
        let has = |names: &[&str]| flags.iter().any(|flag| names.contains(flag));
        let value = |names: [&str; 2]| {
            flags
                .iter()
                .filter_map(|flag| flag.split_once('='))
                .find(|(name, _)| names.contains(name))
                .map(|(_, value)| value)
        };

        let status = value(["r", "redirect"]);
        let is_refused =
            has(&["f", "forbidden", "g", "gone"]) || status.is_some_and(|status| status.starts_with(['4', '5']));
        let is_redirect = status.is_some() || has(&["r", "redirect"]) || target.contains("://");
        let skips = value(["s", "skip"]).and_then(|number| number.parse().ok());

        Some(Self {
            conditions,
            pattern: Pattern::of(pattern, flags)?,
            effect: if is_refused {
                Effect::Refuse
            } else if is_redirect {
                Effect::Nothing
            } else {
                Effect::of(target)
            },
            is_last: is_redirect || has(&["l", "last", "end"]),
            skips: skips.unwrap_or(0),
        })
    }
}

impl Effect {
    fn of(target: &str) -> Self {
        let path = target.split('?').next().unwrap_or_default();
        // In a target such as `index.php/$1`, the script is the file that answers.
        let script = path.find(".php").and_then(|start| path.get(..start + 4));
        let path = script.unwrap_or(path);
        if path == "-" || path.contains(['$', '%']) {
            Self::Nothing
        } else {
            Self::Replace(path.trim_start_matches('/').to_owned())
        }
    }
}

impl Pattern {
    fn of(text: &str, flags: &[&str]) -> Option<Self> {
        let (text, is_negated) = match text.strip_prefix('!') {
            Some(text) => (text, true),
            None => (text, false),
        };
        let ignores_case = flags.iter().any(|flag| matches!(*flag, "nc" | "nocase"));
        let case = if ignores_case { "(?i)" } else { "" };
        Some(Self { regex: pattern::regex(&format!("{case}{text}"))?, is_negated })
    }

    /// The groups of a match; none if the rule does not apply. If matching takes too long, the rule applies.
    fn find(&self, text: &str) -> Option<Vec<String>> {
        let Ok(captures) = self.regex.captures(text) else {
            return Some(Vec::new());
        };
        match captures {
            None => self.is_negated.then(Vec::new),
            Some(_) if self.is_negated => None,
            Some(captures) => {
                let groups = captures.iter().map(|group| group.map_or("", |group| group.as_str()));
                Some(groups.map(str::to_owned).collect())
            }
        }
    }
}
