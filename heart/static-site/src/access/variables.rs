//! Evaluates `SetEnvIf` and `BrowserMatch`, with which sites classify visitors for `Allow from env=…` and
//! `Require env`.

use fancy_regex::Regex;

use super::super::visitor::Visitor;
use super::pattern;

/// A line that sets or removes variables if a part of the request matches.
#[derive(Debug)]
pub(super) struct Variable {
    /// A header, or Apache's name for another part of the request.
    attribute: String,
    pattern: Regex,
    /// The variables to set, or with an exclamation mark, to remove.
    names: Vec<String>,
}

impl Variable {
    /// Parses the words of a directive; none if Apache would refuse them too.
    pub(super) fn parse(directive: &str, args: &[String]) -> Option<Self> {
        let (attribute, args) = if directive.starts_with("setenvif") {
            args.split_first().map(|(first, rest)| (&**first, rest))?
        } else {
            ("user-agent", args)
        };
        let (text, names) = args.split_first()?;

        let pattern =
            if directive.ends_with("nocase") { pattern::regex(&format!("(?i){text}")) } else { pattern::regex(text) };
        let names = names.iter().map(|name| match name.split_once('=') {
            Some((name, _)) => name.to_owned(),
            None => name.clone(),
        });
        Some(Self { attribute: attribute.to_ascii_lowercase(), pattern: pattern?, names: names.collect() })
    }

    fn matches(&self, visitor: &Visitor<'_>) -> Option<bool> {
        let header = || {
            let value = visitor.headers.get(&*self.attribute)?;
            Some(String::from_utf8_lossy(value.as_bytes()).into_owned())
        };
        let text = match self.attribute.as_str() {
            "remote_addr" => visitor.address.to_canonical().to_string(),
            "request_method" => visitor.method.to_string(),
            "request_uri" => visitor.path(),
            "request_protocol" => "HTTP/1.1".to_owned(),
            // By default, Apache does not look up the hostnames of clients either.
            _ => header().unwrap_or_default(),
        };
        self.pattern.is_match(&text).ok()
    }
}

/// Whether these lines set a variable for a visitor; none if matching a pattern takes too long.
pub(super) fn is_set(variables: &[&Variable], name: &str, visitor: &Visitor<'_>) -> Option<bool> {
    let mut is_set = false;
    for variable in variables {
        let sets = variable.names.iter().any(|assignment| assignment == name);
        let removes = variable.names.iter().any(|assignment| assignment.strip_prefix('!') == Some(name));
        if (sets || removes) && variable.matches(visitor)? {
            is_set = sets;
        }
    }
    Some(is_set)
}
