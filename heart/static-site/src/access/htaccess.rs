//! Parses a `.htaccess`: its access rules, with the files and methods to which they apply.
//!
//! Everything else in the file is ignored. A rule may have a condition that cannot be evaluated, such as `<If>`. If
//! such a rule restricts access, it denies all access. If it grants access, it is ignored.

use std::cmp::Ordering;

use fancy_regex::Regex;
use http::Method;

use super::condition::{Combinator, Condition, Requirement};
use super::lines::{lines, split_words};
use super::pattern;
use super::rewrite::Rewrites;
use super::variables::Variable;

/// The version of Apache for `<IfVersion>`.
const APACHE_VERSION: [u32; 3] = [2, 4, 62];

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
    pub(super) unsupported: Vec<(usize, String)>,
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
    pub(super) directive: Directive,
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
        let method = if method == Method::HEAD { &Method::GET } else { method };
        let has = |names: &[String]| names.iter().any(|name| name.eq_ignore_ascii_case(method.as_str()));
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
                reader.parsed.unsupported.push((number, line));
            }
        }

        if let Some(open) = reader.open.last() {
            let missing = format!("missing </{}>", open.name);
            reader.parsed.unsupported.push((text.lines().count(), missing));
            reader.refuse_all();
        }
        reader.parsed
    }

    /// The rules for an unreadable file.
    pub(super) fn denying_all() -> Self {
        let mut reader = Reader::default();
        reader.refuse_all();
        reader.parsed
    }
}

/// The state of parsing a file.
#[derive(Debug)]
struct Reader {
    parsed: Htaccess,
    open: Vec<OpenSection>,
    context: Context,
}

/// An open section.
#[derive(Debug)]
struct OpenSection {
    name: String,
    outer: Context,
    /// The content of `<RequireAll>` and similar sections so far.
    group: Option<(Combinator, Vec<Requirement>)>,
}

/// What the enclosing sections mean for a line.
#[derive(Clone, Debug)]
struct Context {
    section: usize,
    methods: Methods,
    /// Whether the enclosing conditions are met; none if unknown.
    applies: Option<bool>,
}

impl Default for Reader {
    fn default() -> Self {
        let parsed = Htaccess { sections: vec![Section::default()], ..Htaccess::default() };
        Self { parsed, open: Vec::new(), context: Context { section: 0, methods: Methods::All, applies: Some(true) } }
    }
}

impl Reader {
    /// Parses a line. Returns false if it is an access rule that cannot be evaluated.
    fn read(&mut self, line: &str) -> bool {
        if let Some(name) = line.strip_prefix("</") {
            return self.end_section(name.trim_end_matches('>').trim());
        }

        let (line, is_section) = match line.strip_prefix('<') {
            Some(line) => (line.strip_suffix('>').unwrap_or(line), true),
            None => (line, false),
        };
        let args = split_words(line);
        let Some((name, args)) = args.split_first() else {
            return true;
        };
        let name = name.to_ascii_lowercase();
        if is_section {
            return self.open_section(name, args);
        }
        self.context.applies == Some(false) || self.read_directive(&name, args)
    }

    fn open_section(&mut self, name: String, args: &[String]) -> bool {
        let mut inner = self.context.clone();
        let mut group = None;
        let mut is_supported = true;
        let mut condition = Some(true);
        match name.as_str() {
            "files" | "filesmatch" => {
                let files = match args {
                    [operator, text] if operator == "~" => pattern::regex(text),
                    [text] if name == "filesmatch" => pattern::regex(text),
                    [text] => pattern::wildcard(text),
                    _ => None,
                };
                is_supported = files.is_some();
                condition = is_supported.then_some(true);
                inner.section = self.parsed.sections.len();
                self.parsed.sections.push(Section { files, statements: Vec::new() });
            }
            "limit" => inner.methods = Methods::Only(args.to_vec()),
            "limitexcept" => inner.methods = Methods::Except(args.to_vec()),
            "requireall" => group = Some((Combinator::All, Vec::new())),
            "requireany" => group = Some((Combinator::Any, Vec::new())),
            "requirenone" => group = Some((Combinator::None, Vec::new())),
            "ifmodule" => condition = has_module(args),
            "ifversion" => condition = has_version(args),
            _ => condition = None,
        }

        inner.applies = match (inner.applies, condition) {
            (Some(false), _) | (_, Some(false)) => Some(false),
            (Some(true), Some(true)) => Some(true),
            _ => None,
        };
        let outer = std::mem::replace(&mut self.context, inner);
        self.open.push(OpenSection { name, outer, group });
        is_supported
    }

    fn end_section(&mut self, name: &str) -> bool {
        let Some(ended) = self.open.pop() else {
            self.refuse_all();
            return false;
        };

        if let Some((combinator, requirements)) = ended.group {
            self.require(Requirement::Group(combinator, requirements));
        }
        self.context = ended.outer;

        let is_matched = ended.name.eq_ignore_ascii_case(name);
        if !is_matched {
            // Apache would refuse all requests with such a file.
            self.refuse_all();
        }
        is_matched
    }

    fn read_directive(&mut self, name: &str, args: &[String]) -> bool {
        match (name, args) {
            ("require", [not, args @ ..]) if not.eq_ignore_ascii_case("not") => {
                let condition = Condition::parse_require(args);
                let is_supported = !condition.is_unknown();
                let negation = Requirement::Group(Combinator::None, vec![Requirement::Is(condition)]);
                self.require(negation) && is_supported
            }
            ("require", args) => {
                let condition = Condition::parse_require(args);
                let is_supported = !condition.is_unknown();
                self.require(Requirement::Is(condition)) && is_supported
            }
            ("allow" | "deny", [from, args @ ..]) if from.eq_ignore_ascii_case("from") => {
                let mut is_supported = true;
                for arg in args {
                    let condition = Condition::parse_client(arg);
                    is_supported &= !condition.is_unknown();
                    is_supported &= self.add_directive(match name {
                        "allow" => Directive::Allow(condition),
                        _ => Directive::Deny(condition),
                    });
                }
                is_supported
            }
            ("order", args) => match args.concat().to_ascii_lowercase().as_str() {
                "deny,allow" => self.add_directive(Directive::Order(AccessOrder::AllowLast)),
                "allow,deny" | "mutual-failure" => self.add_directive(Directive::Order(AccessOrder::DenyLast)),
                _ => self.refuse(),
            },
            ("satisfy", [arg]) => self.add_directive(Directive::Satisfy { any: arg.eq_ignore_ascii_case("any") }),
            ("setenvif" | "setenvifnocase" | "browsermatch" | "browsermatchnocase", args) => {
                let variable = Variable::parse(name, args);
                let is_supported = variable.is_some();
                self.parsed.variables.extend(variable);
                is_supported || self.refuse()
            }
            (name, args) if name.starts_with("rewrite") => self.parsed.rewrites.read(name, args) || self.refuse(),
            ("redirect" | "redirectmatch", [status, address, ..]) if is_refusal(status) => {
                let refused = match name {
                    "redirect" => pattern::regex(&format!("^{}(/|$)", fancy_regex::escape(address))),
                    _ => pattern::regex(address),
                };
                let is_supported = refused.is_some();
                self.parsed.refused.extend(refused);
                is_supported || self.refuse()
            }
            ("php_flag" | "php_admin_flag", [flag, state])
                if flag == "engine" && !matches!(&*state.to_ascii_lowercase(), "on" | "1") =>
            {
                self.disable_scripts()
            }
            // Applications use this in directories for uploads.
            ("sethandler", [handler]) if !handler.to_ascii_lowercase().contains("php") => self.disable_scripts(),
            ("authmerging", [arg]) if arg.eq_ignore_ascii_case("off") => true,
            ("allow" | "deny" | "satisfy" | "authmerging", _) => self.refuse(),
            _ => true,
        }
    }

    fn require(&mut self, requirement: Requirement) -> bool {
        match self.open.iter_mut().rev().find_map(|open| open.group.as_mut()) {
            Some((_, requirements)) if self.context.applies == Some(true) => {
                requirements.push(requirement);
                true
            }
            _ => self.add_directive(Directive::Require(requirement)),
        }
    }

    /// Adds the rule of a line, if it applies. Returns false if it is unknown whether the rule applies.
    fn add_directive(&mut self, directive: Directive) -> bool {
        let is_supported = match self.context.applies {
            Some(false) => return true,
            Some(true) => true,
            None => false,
        };
        let grants = matches!(
            directive,
            Directive::Require(Requirement::Is(Condition::Everyone))
                | Directive::Allow(_)
                | Directive::Order(_)
                | Directive::Satisfy { .. }
        );
        if !is_supported && grants {
            return false;
        }

        let directive = if is_supported { directive } else { Directive::Refuse };
        let statement = Statement { methods: self.context.methods.clone(), directive };
        if let Some(section) = self.parsed.sections.get_mut(self.context.section) {
            section.statements.push(statement);
        }
        is_supported
    }

    /// Denies all access to the files of a rule that cannot be evaluated.
    fn refuse(&mut self) -> bool {
        self.add_directive(Directive::Refuse);
        false
    }

    /// Denies access to PHP scripts. Sections for some files are ignored, because they may be about other files.
    fn disable_scripts(&mut self) -> bool {
        if self.context.section == 0 {
            self.parsed.sections.push(Section {
                files: pattern::regex(r"(?i)\.php"),
                statements: vec![Statement { methods: Methods::All, directive: Directive::Refuse }],
            });
        }
        true
    }

    fn refuse_all(&mut self) {
        if let Some(section) = self.parsed.sections.first_mut() {
            section.statements.push(Statement { methods: Methods::All, directive: Directive::Refuse });
        }
    }
}

/// True if a `Redirect` with this status rejects requests.
fn is_refusal(status: &str) -> bool {
    let is_number = status.bytes().all(|digit| digit.is_ascii_digit());
    status.eq_ignore_ascii_case("gone") || (is_number && status.starts_with(['4', '5']))
}

/// Assumes that every module is loaded. So a condition on the absence of a module is false if its directives are
/// evaluated here, and otherwise unknown (`None`).
fn has_module(args: &[String]) -> Option<bool> {
    const EVALUATED: [&str; 7] =
        ["authz_core", "authz_host", "access_compat", "version", "setenvif", "rewrite", "alias"];
    let name = args.first()?;
    let Some(negated) = name.strip_prefix('!') else {
        return Some(true);
    };
    EVALUATED.iter().any(|module| negated.contains(module)).then_some(false)
}

/// Compares the version of Apache; none if the arguments are not a comparison.
fn has_version(args: &[String]) -> Option<bool> {
    let (operator, version) = match args {
        [version] => ("=", version),
        [operator, version] => (&**operator, version),
        _ => return None,
    };
    let numbers: Vec<u32> = version.split('.').map(|number| number.parse().ok()).collect::<Option<_>>()?;
    let ordering = APACHE_VERSION.get(..numbers.len())?.cmp(numbers.as_slice());

    let (is_negated, operator) = match operator.strip_prefix('!') {
        Some(operator) => (true, operator),
        None => (false, operator),
    };
    let is_true = match operator {
        "=" | "==" | "" => ordering == Ordering::Equal,
        ">" => ordering == Ordering::Greater,
        ">=" => ordering != Ordering::Less,
        "<" => ordering == Ordering::Less,
        "<=" => ordering != Ordering::Greater,
        _ => return None,
    };
    Some(is_true != is_negated)
}
