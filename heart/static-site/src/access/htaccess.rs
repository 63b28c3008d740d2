//! Parses a `.htaccess`: its access rules, with the files and methods to which they apply.
//!
//! Everything else in the file is ignored. If a rule has a condition that cannot be evaluated, such as `<If>`, it
//! denies all access if it restricts access, and is ignored if it grants access.

use std::cmp::Ordering;

use fancy_regex::Regex;
use http::Method;

use super::condition::{Combinator, Condition, Requirement};
use super::lines::{lines, words};
use super::pattern;
use super::rewrite::Rewrites;
use super::variables::Variable;

/// The version of Apache for `<IfVersion>`.
const VERSION: [u32; 3] = [2, 4, 62];

/// The rules of a file.
#[derive(Debug, Default)]
pub(super) struct Htaccess {
    /// The first section applies to the whole directory.
    pub(super) sections: Vec<Section>,
    pub(super) variables: Vec<Variable>,
    pub(super) rewrites: Rewrites,
    /// Paths that `Redirect` and `RedirectMatch` refuse.
    pub(super) refused: Vec<Regex>,
    /// Access rules that cannot be evaluated, with their line numbers.
    pub(super) unclear: Vec<(usize, String)>,
}

/// Rules for some files, or for all.
#[derive(Debug, Default)]
pub(super) struct Section {
    pub(super) files: Option<Regex>,
    pub(super) statements: Vec<Statement>,
}

/// The rule of one line, for these methods.
#[derive(Debug)]
pub(super) struct Statement {
    pub(super) methods: Methods,
    pub(super) says: Directive,
}

#[derive(Debug)]
pub(super) enum Directive {
    Require(Requirement),
    Allow(Condition),
    Deny(Condition),
    Order(AccessOrder),
    /// True: either `Require` or `Allow` is enough.
    Satisfy {
        any: bool,
    },
    /// Denies all access, whatever the other rules say.
    Refuse,
}

/// Whether `Allow` or `Deny` wins for visitors that both or neither match.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) enum AccessOrder {
    #[default]
    AllowLast,
    DenyLast,
}

/// The methods of `<Limit>`.
#[derive(Clone, Debug)]
pub(super) enum Methods {
    All,
    Only(Vec<String>),
    Except(Vec<String>),
}

impl Methods {
    pub(super) fn include(&self, method: &Method) -> bool {
        let method = if method == Method::HEAD {
            &Method::GET
        } else {
            method
        };
        let has = |names: &[String]| {
            names
                .iter()
                .any(|name| name.eq_ignore_ascii_case(method.as_str()))
        };
        match self {
            Self::All => true,
            Self::Only(names) => has(names),
            Self::Except(names) => !has(names),
        }
    }
}

impl Htaccess {
    /// Parses the text of a file.
    pub(super) fn parse(text: &str) -> Self {
        let mut reader = Reader::default();
        for (number, line) in lines(text) {
            if !reader.read(&line) {
                reader.said.unclear.push((number, line));
            }
        }
        if let Some(open) = reader.open.last() {
            let missing = format!("missing </{}>", open.name);
            reader.said.unclear.push((text.lines().count(), missing));
            reader.refuse_all();
        }
        reader.said
    }

    /// The rules for an unreadable file.
    pub(super) fn refusing() -> Self {
        let mut reader = Reader::default();
        reader.refuse_all();
        reader.said
    }
}

/// The state of parsing a file.
#[derive(Debug)]
struct Reader {
    said: Htaccess,
    open: Vec<OpenSection>,
    here: Context,
}

/// An open section.
#[derive(Debug)]
struct OpenSection {
    name: String,
    outside: Context,
    /// The content of `<RequireAll>` and similar sections so far.
    group: Option<(Combinator, Vec<Requirement>)>,
}

/// What the enclosing sections mean for a line.
#[derive(Clone, Debug)]
struct Context {
    section: usize,
    methods: Methods,
    /// Whether the enclosing conditions are met; none if unknown.
    counts: Option<bool>,
}

impl Default for Reader {
    fn default() -> Self {
        let said = Htaccess {
            sections: vec![Section::default()],
            ..Htaccess::default()
        };
        Self {
            said,
            open: Vec::new(),
            here: Context {
                section: 0,
                methods: Methods::All,
                counts: Some(true),
            },
        }
    }
}

impl Reader {
    /// Parses a line. Returns false if it is an access rule that cannot be evaluated.
    fn read(&mut self, line: &str) -> bool {
        if let Some(name) = line.strip_prefix("</") {
            return self.end(name.trim_end_matches('>').trim());
        }
        let (line, is_section) = match line.strip_prefix('<') {
            Some(line) => (line.strip_suffix('>').unwrap_or(line), true),
            None => (line, false),
        };
        let words = words(line);
        let Some((name, words)) = words.split_first() else {
            return true;
        };
        let name = name.to_ascii_lowercase();
        if is_section {
            return self.begin(name, words);
        }
        self.here.counts == Some(false) || self.directive(&name, words)
    }

    fn begin(&mut self, name: String, words: &[String]) -> bool {
        let mut inside = self.here.clone();
        let mut group = None;
        let mut is_clear = true;
        let mut condition = Some(true);
        match name.as_str() {
            "files" | "filesmatch" => {
                let files = match words {
                    [sign, text] if sign == "~" => pattern::regex(text),
                    [text] if name == "filesmatch" => pattern::regex(text),
                    [text] => pattern::wildcard(text),
                    _ => None,
                };
                is_clear = files.is_some();
                condition = is_clear.then_some(true);
                inside.section = self.said.sections.len();
                self.said.sections.push(Section {
                    files,
                    statements: Vec::new(),
                });
            }
            "limit" => inside.methods = Methods::Only(words.to_vec()),
            "limitexcept" => inside.methods = Methods::Except(words.to_vec()),
            "requireall" => group = Some((Combinator::All, Vec::new())),
            "requireany" => group = Some((Combinator::Any, Vec::new())),
            "requirenone" => group = Some((Combinator::None, Vec::new())),
            "ifmodule" => condition = has_module(words),
            "ifversion" => condition = has_version(words),
            _ => condition = None,
        }
        inside.counts = match (inside.counts, condition) {
            (Some(false), _) | (_, Some(false)) => Some(false),
            (Some(true), Some(true)) => Some(true),
            _ => None,
        };
        let outside = std::mem::replace(&mut self.here, inside);
        self.open.push(OpenSection {
            name,
            outside,
            group,
        });
        is_clear
    }

    fn end(&mut self, name: &str) -> bool {
        let Some(ended) = self.open.pop() else {
            self.refuse_all();
            return false;
        };
        if let Some((logic, all)) = ended.group {
            self.require(Requirement::Group(logic, all));
        }
        self.here = ended.outside;
        let is_whole = ended.name.eq_ignore_ascii_case(name);
        if !is_whole {
            // Apache would refuse all requests with such a file.
            self.refuse_all();
        }
        is_whole
    }

    fn directive(&mut self, name: &str, words: &[String]) -> bool {
        match (name, words) {
            ("require", [not, words @ ..]) if not.eq_ignore_ascii_case("not") => {
                let condition = Condition::of_require(words);
                let is_clear = !condition.is_unknown();
                let none = Requirement::Group(Combinator::None, vec![Requirement::Is(condition)]);
                self.require(none) && is_clear
            }
            ("require", words) => {
                let condition = Condition::of_require(words);
                let is_clear = !condition.is_unknown();
                self.require(Requirement::Is(condition)) && is_clear
            }
            ("allow" | "deny", [from, words @ ..]) if from.eq_ignore_ascii_case("from") => {
                let mut is_clear = true;
                for word in words {
                    let condition = Condition::of_client(word);
                    is_clear &= !condition.is_unknown();
                    is_clear &= self.say(match name {
                        "allow" => Directive::Allow(condition),
                        _ => Directive::Deny(condition),
                    });
                }
                is_clear
            }
            ("order", words) => match words.concat().to_ascii_lowercase().as_str() {
                "deny,allow" => self.say(Directive::Order(AccessOrder::AllowLast)),
                "allow,deny" | "mutual-failure" => {
                    self.say(Directive::Order(AccessOrder::DenyLast))
                }
                _ => self.refuse(),
            },
            ("satisfy", [word]) => self.say(Directive::Satisfy {
                any: word.eq_ignore_ascii_case("any"),
            }),
            ("setenvif" | "setenvifnocase" | "browsermatch" | "browsermatchnocase", words) => {
                let variable = Variable::of(name, words);
                let is_clear = variable.is_some();
                self.said.variables.extend(variable);
                is_clear || self.refuse()
            }
            (name, words) if name.starts_with("rewrite") => {
                self.said.rewrites.read(name, words) || self.refuse()
            }
            ("redirect" | "redirectmatch", [status, address, ..]) if is_refusal(status) => {
                let refused = match name {
                    "redirect" => {
                        pattern::regex(&format!("^{}(/|$)", fancy_regex::escape(address)))
                    }
                    _ => pattern::regex(address),
                };
                let is_clear = refused.is_some();
                self.said.refused.extend(refused);
                is_clear || self.refuse()
            }
            ("php_flag" | "php_admin_flag", [flag, state])
                if flag == "engine" && !matches!(&*state.to_ascii_lowercase(), "on" | "1") =>
            {
                self.run_no_scripts()
            }
            // Applications use this in directories for uploads.
            ("sethandler", [handler]) if !handler.to_ascii_lowercase().contains("php") => {
                self.run_no_scripts()
            }
            ("authmerging", [word]) if word.eq_ignore_ascii_case("off") => true,
            ("allow" | "deny" | "satisfy" | "authmerging", _) => self.refuse(),
            _ => true,
        }
    }

    fn require(&mut self, requirement: Requirement) -> bool {
        let mut groups = self.open.iter_mut().rev();
        match groups.find_map(|open| open.group.as_mut()) {
            Some((_, all)) if self.here.counts == Some(true) => {
                all.push(requirement);
                true
            }
            _ => self.say(Directive::Require(requirement)),
        }
    }

    /// Adds the rule of a line, if it applies. Returns false if that is unknown.
    fn say(&mut self, says: Directive) -> bool {
        let is_clear = match self.here.counts {
            Some(false) => return true,
            Some(true) => true,
            None => false,
        };
        let grants = matches!(
            says,
            Directive::Require(Requirement::Is(Condition::Everyone))
                | Directive::Allow(_)
                | Directive::Order(_)
                | Directive::Satisfy { .. }
        );
        let says = match is_clear {
            true => says,
            false if grants => return false,
            false => Directive::Refuse,
        };
        let statement = Statement {
            methods: self.here.methods.clone(),
            says,
        };
        if let Some(section) = self.said.sections.get_mut(self.here.section) {
            section.statements.push(statement);
        }
        is_clear
    }

    /// Denies all access to the files of a rule that cannot be evaluated.
    fn refuse(&mut self) -> bool {
        self.say(Directive::Refuse);
        false
    }

    /// Denies access to PHP scripts. Sections for some files are ignored, because they may be about other files.
    fn run_no_scripts(&mut self) -> bool {
        if self.here.section == 0 {
            self.said.sections.push(Section {
                files: pattern::regex(r"(?i)\.php"),
                statements: vec![Statement {
                    methods: Methods::All,
                    says: Directive::Refuse,
                }],
            });
        }
        true
    }

    fn refuse_all(&mut self) {
        if let Some(section) = self.said.sections.first_mut() {
            section.statements.push(Statement {
                methods: Methods::All,
                says: Directive::Refuse,
            });
        }
    }
}

/// True for a status with which `Redirect` refuses requests.
fn is_refusal(status: &str) -> bool {
    let is_number = status.bytes().all(|digit| digit.is_ascii_digit());
    status.eq_ignore_ascii_case("gone") || (is_number && status.starts_with(['4', '5']))
}

/// Assumes that every module is loaded. So a condition on the absence of a module is false if its directives are
/// evaluated here, and otherwise unknown (`None`).
fn has_module(words: &[String]) -> Option<bool> {
    const EVALUATED: [&str; 7] = [
        "authz_core",
        "authz_host",
        "access_compat",
        "version",
        "setenvif",
        "rewrite",
        "alias",
    ];
    let name = words.first()?;
    let Some(without) = name.strip_prefix('!') else {
        return Some(true);
    };
    EVALUATED
        .iter()
        .any(|module| without.contains(module))
        .then_some(false)
}

/// Compares the version of Apache; none if this is not a comparison.
fn has_version(words: &[String]) -> Option<bool> {
    let (sign, version) = match words {
        [version] => ("=", version),
        [sign, version] => (&**sign, version),
        _ => return None,
    };
    let numbers = version.split('.').map(|number| number.parse().ok());
    let numbers: Vec<u32> = numbers.collect::<Option<_>>()?;
    let order = VERSION.get(..numbers.len())?.cmp(numbers.as_slice());
    let (is_negated, sign) = match sign.strip_prefix('!') {
        Some(sign) => (true, sign),
        None => (false, sign),
    };
    let is_so = match sign {
        "=" | "==" | "" => order == Ordering::Equal,
        ">" => order == Ordering::Greater,
        ">=" => order != Ordering::Less,
        "<" => order == Ordering::Less,
        "<=" => order != Ordering::Greater,
        _ => return None,
    };
    Some(is_so != is_negated)
}
