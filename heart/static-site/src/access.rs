//! Evaluates who may access a site's files, according to its `.htaccess` files. PHP applications protect their data
//! with them.
//!
//! As in Apache 2.4, the files of all directories from the top to the innermost apply: first their rules for whole
//! directories, then their `<Files>` sections. Later rules replace earlier ones. `Require` is evaluated separately
//! from `Allow` and `Deny`, and both must admit the visitor.

mod condition;
mod htaccess;
mod lines;
mod pattern;
mod rewrite;
mod variables;

use std::collections::HashMap;
use std::fs::File;
use std::path::Path;
use std::rc::Rc;

use ignore::WalkBuilder;

use super::file::{FileVersion, PathKind, Root, read_text};
use super::visitor::Visitor;

use condition::{AccessRequest, Combinator, Condition, Requirement, Verdict};
use htaccess::{AccessOrder, Directive, Htaccess, Section};
use rewrite::{Request, RewriteOutcome};

/// The name of these files in Apache.
const HTACCESS: &str = ".htaccess";

/// How many files to cache. If a site has more, some are read again.
const CACHE_MAX: usize = 4096;

/// The rules in the site's `.htaccess` files, read when needed.
#[derive(Debug, Default)]
pub(super) struct Access {
    /// The rules by directory, with the version of the file that was read. An unreadable file has no version.
    cache: HashMap<String, (Option<FileVersion>, Rc<Htaccess>)>,
}

impl Access {
    /// True if this visitor may access the file `path`, or the output of the script there.
    pub(super) fn admits(&mut self, root: &Root, path: &str, visitor: Visitor<'_>) -> bool {
        let files = self.rules_along(root, path);
        let name = path.rsplit('/').next().unwrap_or(path);
        if !admits(&files.iter().map(|(_, rules)| &**rules), name, visitor) {
            return false;
        }

        let is_file = |path: &str| root.kind(path).map(|kind| kind == PathKind::File);
        let uri = visitor.path();
        let requested = uri.trim_start_matches('/');
        let request = Request { visitor, uri: &uri, path, path_info: "", is_file: &is_file };
        let is_served = match rewrite_outcome(&files, &request) {
            RewriteOutcome::Served => true,
            RewriteOutcome::Hidden => false,
            RewriteOutcome::Refused => is_served_by_its_own_uri(&files, &request),
        };
        if !is_served || requested == path {
            return is_served;
        }

        // `index.php` also answers for other paths, which may have their own rules.
        let files = self.rules_along(root, requested);
        rewrite_outcome(&files, &Request { path: requested, ..request }) != RewriteOutcome::Refused
    }

    /// True once an `.htaccess` file has applied to any request.
    pub(super) fn has_found_rules(&self) -> bool {
        !self.cache.is_empty()
    }

    /// The files that apply to a path, the outermost first, with their directories.
    fn rules_along<'a>(&mut self, root: &Root, path: &'a str) -> Vec<(&'a str, Rc<Htaccess>)> {
        let ends = path.match_indices('/').map(|(end, _)| end);
        std::iter::once(0)
            .chain(ends)
            .filter_map(|end| path.get(..end))
            .filter_map(|directory| Some((directory, self.rules_in(root, directory)?)))
            .collect()
    }

    /// The rules of the file in a directory; none if there is no such file.
    fn rules_in(&mut self, root: &Root, directory: &str) -> Option<Rc<Htaccess>> {
        let path = match directory {
            "" => HTACCESS.to_owned(),
            _ => format!("{directory}/{HTACCESS}"),
        };
        let opened = root.rules(&path).transpose()?;
        let version = opened.as_ref().ok().map(|(_, version)| *version);
        if let Some((cached, rules)) = self.cache.get(directory)
            && *cached == version
        {
            return Some(Rc::clone(rules));
        }

        let rules = match opened.and_then(|(file, _)| read_text(file)) {
            Ok(text) => Htaccess::parse(&text),
            Err(error) => {
                super::log(&format!(
                    "paasmaker: could not read {path}, so all access to the files there is denied: {error}"
                ));
                Htaccess::denying_all()
            }
        };
        for notice in notices(&path, &rules) {
            super::log(&format!("paasmaker: {notice}"));
        }

        if self.cache.len() >= CACHE_MAX {
            self.cache.clear();
        }
        let rules = Rc::new(rules);
        self.cache.insert(directory.to_owned(), (version, Rc::clone(&rules)));
        Some(rules)
    }
}

/// Evaluates the rewrite rules and the refused paths of all files that apply to a request, the outermost first.
fn rewrite_outcome(files: &[(&str, Rc<Htaccess>)], request: &Request<'_>) -> RewriteOutcome {
    let path = format!("/{}", request.path);
    let mut refused_paths = files.iter().flat_map(|(_, rules)| &rules.refused);
    if refused_paths.any(|pattern| pattern.is_match(&path).unwrap_or(true)) {
        return RewriteOutcome::Refused;
    }

    rewrite::evaluate(files.iter().map(|(directory, rules)| (*directory, &rules.rewrites)), request)
}

/// True if the rules allow the file's own URI, such as `/index.php`. It may then also answer `/` and `/index.php/x`,
/// unless they protect that longer path.
fn is_served_by_its_own_uri(files: &[(&str, Rc<Htaccess>)], request: &Request<'_>) -> bool {
    let own_uri = format!("/{}", request.path);
    if rewrite_outcome(files, &Request { uri: &own_uri, ..*request }) != RewriteOutcome::Served {
        return false;
    }

    match request.uri.strip_prefix(own_uri.as_str()) {
        Some(path_info) => rewrite_outcome(files, &Request { path_info, ..*request }) == RewriteOutcome::Served,
        None => true,
    }
}

/// The access rules in `.htaccess` files below a directory that cannot be evaluated, with a sentence for each line.
pub fn unsupported_rules(directory: &Path) -> Vec<String> {
    let mut walk = WalkBuilder::new(directory);
    walk.standard_filters(false).sort_by_file_name(Ord::cmp);

    walk.build()
        .flatten()
        .filter(|entry| entry.file_name() == HTACCESS)
        .flat_map(|file| {
            let path = file.path().display().to_string();
            let text = File::open(file.path()).and_then(read_text);
            // If the file is unreadable, serving the site reports that.
            let rules = Htaccess::parse(&text.unwrap_or_default());
            notices(&path, &rules)
        })
        .collect()
}

fn notices(path: &str, rules: &Htaccess) -> Vec<String> {
    rules
        .unsupported
        .iter()
        .map(|(number, line)| {
            format!("{path}:{number}: cannot evaluate `{line}`, so all access to the files that it protects is denied")
        })
        .collect()
}

/// Evaluates all files that apply to a file called `name`, the outermost first.
fn admits<'a>(htaccess_files: &(impl Iterator<Item = &'a Htaccess> + Clone), name: &str, visitor: Visitor<'_>) -> bool {
    let request =
        AccessRequest { visitor, variables: htaccess_files.clone().flat_map(|rules| &rules.variables).collect() };
    let sections = || htaccess_files.clone().flat_map(|rules| &rules.sections);

    let mut rules = EffectiveRules::default();
    for section in sections().filter(|section| section.files.is_none()) {
        rules.add(section, visitor);
    }
    for section in sections() {
        let applies = section.files.as_ref().map(|files| files.is_match(name));
        match applies {
            Some(Ok(true)) => rules.add(section, visitor),
            Some(Ok(false)) | None => {}
            // Evaluating the pattern takes too long.
            Some(Err(_)) => return false,
        }
    }

    rules.admits(&request)
}

/// The rules that apply to a request.
#[derive(Debug, Default)]
struct EffectiveRules<'a> {
    /// The `Require` directives.
    required: Vec<&'a Requirement>,
    /// The directives `Allow`, `Deny`, `Order` and `Satisfy`.
    listed: Vec<&'a Directive>,
    is_refused: bool,
}

impl<'a> EffectiveRules<'a> {
    fn add(&mut self, section: &'a Section, visitor: Visitor<'_>) {
        let applicable = section.statements.iter().filter(|statement| statement.methods.include(visitor.method));
        let mut required = Vec::new();
        let mut listed = Vec::new();
        for statement in applicable {
            match &statement.directive {
                Directive::Require(requirement) => required.push(requirement),
                Directive::Refuse => self.is_refused = true,
                directive => listed.push(directive),
            }
        }

        if !required.is_empty() {
            self.required = required;
        }
        if !listed.is_empty() {
            self.listed = listed;
        }
    }

    fn admits(&self, request: &AccessRequest<'_>) -> bool {
        if self.is_refused {
            return false;
        }

        let has_requirements = !self.required.is_empty();
        let is_fulfilled = Combinator::Any.verdict(self.required.iter().copied(), request) == Verdict::Granted;
        let lists_admit = self.lists_admit(request);

        let is_either_enough = self.listed.iter().rev().find_map(|directive| match directive {
            Directive::Satisfy { any } => Some(*any),
            _ => None,
        });
        match is_either_enough {
            Some(true) => lists_admit || (has_requirements && is_fulfilled),
            Some(false) | None => lists_admit && (!has_requirements || is_fulfilled),
        }
    }

    /// The verdict of `Allow` and `Deny`. If it is unclear, access is denied.
    fn lists_admit(&self, request: &AccessRequest<'_>) -> bool {
        let is_met = |condition: &Condition| condition.is_met(request);
        let mut order = AccessOrder::default();
        let mut is_allowed = false;
        let mut is_denied = false;
        for directive in &self.listed {
            match directive {
                Directive::Order(last) => order = *last,
                Directive::Allow(condition) => is_allowed |= is_met(condition) == Some(true),
                Directive::Deny(condition) => is_denied |= is_met(condition) != Some(false),
                Directive::Satisfy { .. } | Directive::Require(_) | Directive::Refuse => {}
            }
        }

        match order {
            AccessOrder::AllowLast => is_allowed || !is_denied,
            AccessOrder::DenyLast => is_allowed && !is_denied,
        }
    }
}

#[cfg(test)]
mod tests;
