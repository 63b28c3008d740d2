//! Checks the parts with keys of the user's choice: variables, tags, and parameters.

use super::super::excerpt::excerpt;
use super::super::fault::describe_node;
use super::super::limits::{LABEL_MAX_BYTES, TEXT_MAX_BYTES, VARIABLES_MAX};
use super::super::rule::VARIABLE;
use super::super::shape::Pairs;
use super::super::tree::{Content, Scalar};
use super::{Checker, LocatedValue};
use crate::text::is_alphanumeric_or;

pub(super) static VARIABLES: Pairs = Pairs { name: variable_name, value: &VARIABLE };

impl Checker<'_> {
    pub(super) fn check_pairs(&mut self, located: &LocatedValue<'_>, rules: &Pairs) {
        let Content::Map(entries) = &located.node.content else {
            return self.expected_mapping(located, "a mapping from variables to values, such as `LOG_LEVEL: info`");
        };
        if entries.len() > VARIABLES_MAX {
            let message = format!("{} variables; at most {VARIABLES_MAX} are allowed", entries.len());
            self.report(located, message);
            return;
        }

        for entry in entries {
            let inner = located.entry(entry);
            if let Err(reason) = (rules.name)(&entry.key) {
                let message = format!("the name {} {reason}", excerpt(&entry.key));
                self.faults.push(entry.position, &inner.path, message);
            }
            if inner.node.is_null() {
                self.report_unexpected(&inner, "text, or \"\" for an empty value");
            } else {
                self.check_text(&inner, rules.value);
            }
        }
    }

    pub(super) fn free_form_map(&mut self, located: &LocatedValue<'_>) {
        if !matches!(located.node.content, Content::Map(_)) {
            return self.report_unexpected(located, "a mapping");
        }
        self.free_form(located);
    }

    fn free_form(&mut self, located: &LocatedValue<'_>) {
        match &located.node.content {
            Content::List(items) => {
                for (index, item) in items.iter().enumerate() {
                    self.free_form(&LocatedValue { node: item, path: located.path.index(index), key: item.position });
                }
            }
            Content::Map(entries) => {
                for entry in entries {
                    let inner = located.entry(entry);
                    if entry.key.len() > LABEL_MAX_BYTES {
                        let message =
                            format!("a key of {} bytes; at most {LABEL_MAX_BYTES} are allowed", entry.key.len());
                        self.faults.push(entry.position, &inner.path, message);
                    }
                    self.is_clean(&entry.key, entry.position, &inner.path);
                    self.free_form(&inner);
                }
            }
            Content::Scalar(scalar) => self.free_form_scalar(located, scalar),
        }
    }

    fn free_form_scalar(&mut self, located: &LocatedValue<'_>, scalar: &Scalar) {
        if let Err(reason) = scalar.json() {
            let message = format!("found {}; {reason}", describe_node(located.node));
            self.report(located, message);
        }
        if scalar.text.len() > TEXT_MAX_BYTES {
            let message = format!("a text of {} bytes; at most {TEXT_MAX_BYTES} are allowed", scalar.text.len());
            self.report(located, message);
        }
        self.is_clean(&scalar.text, located.node.position, &located.path);
    }
}

/// Checks the name of a variable that a user chose. Returns a message that completes "the name … ".
///
/// # Errors
/// Why a shell cannot use the name, or that the platform reserves it.
pub fn variable_name(name: &str) -> Result<(), &'static str> {
    let is_name = name.len() <= LABEL_MAX_BYTES
        && !name.starts_with(|first: char| first.is_ascii_digit())
        && is_alphanumeric_or(name, "_");
    if name.is_empty() || !is_name {
        return Err(
            "is not allowed; a variable's name consists of letters, digits, and underscores, and does not begin \
             with a digit",
        );
    }

    if is_reserved_variable(name) {
        return Err("is reserved: Paasmaker itself sets PORT and all variables that begin with PM_");
    }
    Ok(())
}

/// True for variables that Paasmaker sets itself.
pub fn is_reserved_variable(name: &str) -> bool {
    name.starts_with("PM_") || name == "PORT"
}
