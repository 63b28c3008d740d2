//! Lets the variable `SECRET_KEY` replace a key that Django or Flask has in its code. Anyone who knows that key can
//! forge a login.
//!
//! Some packages encrypt rows with the key, so it only changes if the application is new, or if its owner asks for it:
//!
//! | the application | its key |
//! | --- | --- |
//! | is new, and has a sample key | is generated |
//! | lacks the variable | stays, until its owner sets the variable |
//! | has the variable, which its running release ignores | stays as a pin, until its owner accepts the new plan |
//!
//! An image is built from the code as it is. With a sample key, a new application is refused, and a running one has a
//! problem in its status.

use common::pattern::pattern;
use common::suggestions::{SAMPLE_KEY_PURPOSE, SECRET_KEY};
use regex::Regex;

use super::rewrite::{self, Rewrite};
use super::variables::Variables;
use super::{Survey, django};
use crate::draft::{Draft, generate_secret};
use crate::evidence::code::{File, Match};
use crate::evidence::frameworks::SECRET_LENGTH;
use crate::source::pins::{KEY_FROM_VARIABLE, PlanRecord, Subject};

/// The assignment of a literal to the key. The groups of its pattern are the assignment, and the rest of the line.
struct FixedKey<'a> {
    found: Match<'a>,
    pattern: &'static Regex,
}

impl FixedKey<'_> {
    /// True for a key from a template or a tutorial, or one that says that it must be changed.
    fn is_sample(&self) -> bool {
        let samples = pattern!(
            r#"(?i)^b?['"](_5#y2L|A0Zr98j|(dev|test|key|foo|abc|xxx+|123\d*)['"]|[^'"]*(insecure|secret|change|replace|your|guess|develop|dev[ _-]|example|random|something|password))"#
        );
        samples.is_match(self.found.group(2))
    }
}

/// `SECRET_KEY = "…"` at the start of a line, or as the first argument for Flask's configuration.
fn setting() -> &'static Regex {
    pattern!(r#"(?m)^([ \t]*(?:app\.config\.(?:from_mapping|update)\()?SECRET_KEY *= *)(b?['"][^'"\n].*)"#)
}

/// An assignment to the key of a Flask application.
fn attribute() -> &'static Regex {
    pattern!(
        r#"(?m)^([ \t]*(?:app|application|server)\.(?:secret_key|config\[['"]SECRET_KEY['"]\]) *= *)(b?['"][^'"\n].*)"#
    )
}

pub(super) fn add(survey: &Survey<'_>, settings: Option<&django::Settings>, variables: &Variables, draft: &mut Draft) {
    let is_read = |name: &str| variables.get(name).is_some_and(|variable| !variable.line.is_empty());
    let keys = match settings {
        Some(settings) => Vec::from_iter(key_of_django(settings)),
        // The project's own variable replaces the key.
        None if is_read("FLASK_SECRET_KEY") || is_read("APP_SECRET_KEY") => return,
        None if survey.uses("Flask").is_some() => survey.code.0.iter().flat_map(keys_of_flask).collect(),
        None => return,
    };
    let sample = keys.iter().find(|key| key.is_sample());
    let Some(key) = sample.or_else(|| keys.first()) else {
        return;
    };
    if sample.is_none() && settings.is_none() && is_read(SECRET_KEY) {
        return;
    }

    let is_new = survey.existing.kept.is_none();
    if draft.is_image() && sample.is_some() && !is_read(SECRET_KEY) {
        // A plan without a record was made without asking the cluster, so the application may exist.
        if is_new && survey.existing.record != PlanRecord::None {
            draft.refuse(refusal_of_image(key));
            return;
        }
        draft.has_sample_key = true;
    }

    let fault =
        format!("{} has a fixed SECRET_KEY, with which anyone who knows it can forge a login", key.found.file.path);
    // Upgrade from format 7: it has no pins, which keep the key of a running application.
    if !rewrite::is_possible(draft) || survey.existing.record == PlanRecord::Format7 {
        if !is_read(SECRET_KEY) {
            draft.warn(format!("{fault}: unless other settings replace it, read it from the variable SECRET_KEY"));
        }
        return;
    }
    if survey.existing.record.pin_of(&Subject::SecretKey).is_some() {
        draft.warn(format!("{fault}. The variable has no effect yet, because data may be encrypted with that key"));
        return;
    }

    let replacement = format!(r"\1{KEY_FROM_VARIABLE} or \2");
    let purpose = if sample.is_some() { SAMPLE_KEY_PURPOSE } else { "replaces a fixed key" };
    for key in &keys {
        Rewrite { path: &key.found.file.path, pattern: key.pattern, replacement: &replacement, purpose }.add_to(draft);
    }

    if is_new && sample.is_some() {
        generate_secret(survey.existing, SECRET_KEY, SECRET_LENGTH, &key.found.place(), draft);
    } else if !is_read(SECRET_KEY) {
        // An example file may name the variable, which is no reason to change the key.
        draft.needs.generated.remove(SECRET_KEY);
    }

    draft.needs.has_key_variable = has_variable(survey, draft);
    if draft.needs.has_key_variable {
        draft.explain(&key.found.place(), "the variable SECRET_KEY replaces the key in the code".to_owned());
    } else {
        draft.warn(format!(
            "{fault}: unless data is encrypted with it, run `pm env set APP SECRET_KEY --generate`, which ends all \
             sessions"
        ));
    }
}

/// The advice has a default, because a Dockerfile often loads the settings, and builds get no generated secrets.
fn refusal_of_image(key: &FixedKey<'_>) -> String {
    format!(
        "{} has a sample SECRET_KEY, with which anyone can forge a login, and an image is built from the code as it \
         is: replace the key with `os.getenv(\"SECRET_KEY\", \"only for builds\")`, and the deployment generates \
         that variable",
        key.found.place()
    )
}

/// True if the application's processes will have the variable.
fn has_variable(survey: &Survey<'_>, draft: &Draft) -> bool {
    let is_in_file =
        |path: &str| survey.source.text(path).is_some_and(|text| pattern!(r"\bSECRET_KEY *=").is_match(&text));

    survey.existing.variables.contains_key(SECRET_KEY)
        || draft.needs.generated.contains_key(SECRET_KEY)
        || draft.has_variable(SECRET_KEY)
        || is_in_file(".env")
        || is_in_file(".flaskenv")
}

/// The key of the settings for production, if their last word on it is a literal.
fn key_of_django(settings: &django::Settings) -> Option<FixedKey<'_>> {
    let (last, _) = settings.value(SECRET_KEY)?;
    let found = last.file.matches(setting()).find(|found| found.place() == last.place())?;

    // A literal in a condition is usually the fallback for a variable.
    last.is_unconditional().then(|| FixedKey { found, pattern: setting() })
}

/// The keys in a file of a Flask project: one for each pattern, preferably a sample.
fn keys_of_flask(file: &File) -> Vec<FixedKey<'_>> {
    let keys_for =
        |pattern: &'static Regex| Vec::from_iter(file.matches(pattern).map(|found| FixedKey { found, pattern }));

    // Elsewhere, a constant with this name may be the key for another service.
    let mut settings = keys_for(setting());
    let is_configuration = pattern!(r"(^|/)(config|settings)(\.py$|/)").is_match(&file.path);
    let configures_itself = pattern!(r"\.config\.(from_mapping\(|update\(|from_object\(__name__)").is_match(&file.text);
    let may_be_of_bucket = file.text.contains("ACCESS_KEY =") && !settings.iter().all(FixedKey::is_sample);
    let is_of_flask = (is_configuration || configures_itself) && !may_be_of_bucket;
    if !is_of_flask {
        settings.clear();
    }

    [keys_for(attribute()), settings]
        .into_iter()
        .filter_map(|keys| keys.into_iter().max_by_key(FixedKey::is_sample))
        .collect()
}
