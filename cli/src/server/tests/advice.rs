//! Parses every `pm` command that a message advises, with its placeholders filled in.

use std::sync::LazyLock;

use clap::Command;
use clap::error::{ContextKind, ContextValue, ErrorKind};
use regex::Regex;

use super::{definition, messages};

/// A command in backticks, or one that begins a line or follows a colon or a pipe.
static ADVICE: LazyLock<Regex> =
    LazyLock::new(|| Regex::new(r"(?m)`(?:sudo )?pm ([^`]*)|(?:^ *|[:|] )pm ([^\n`]*)").unwrap());
/// The point at which an explanation or the shell's own syntax begins.
static END: LazyLock<Regex> = LazyLock::new(|| Regex::new(r"  |;| [#<>|]( |$)| &&|, or").unwrap());
/// A value that the program fills in, such as `{name}`, or one that the user does, such as `APP`.
static PLACEHOLDER: LazyLock<Regex> = LazyLock::new(|| Regex::new(r"\$?\{[\w:.]*\}|^(?:[A-Z]+|…)$").unwrap());
/// A placeholder for flags, or for nothing: it has such a name, or it is appended to a word.
static OPTIONAL_FLAGS: LazyLock<Regex> = LazyLock::new(|| Regex::new(r"\{(?:flag|option)\}|(\}|\w\w)\{\w*\}").unwrap());

/// The values that are tried for a placeholder, until one fits.
const SAMPLES: [&str; 11] = [
    "shop",
    "1",
    "web=1",
    "viewer",
    "heart",
    "bash",
    "php",
    "show",
    "192.0.2.1",
    "192.0.2.1:25",
    "https://example.com",
];

/// The beginnings of texts after `pm` that are not commands for users.
const NOT_ADVICE: [&str; 10] = [
    // Programs that hearts start.
    "kept-paths",
    "observed",
    "sendmail",
    "server",
    "static",
    // Sentences, and a setting of PHP.
    "did not",
    "has no",
    "= ondemand",
    "COMMAND --help",
    // A sentence that only the replay of an old log stores.
    "runtime add buildah",
];

/// The beginnings of commands, to which the program appends the rest.
const FRAGMENTS: [&str; 1] = ["run {argument}"];

/// The commands in a text, without `pm`. Those whose verb is a placeholder cannot be checked.
fn commands_in(text: &str) -> Vec<&str> {
    ADVICE
        .captures_iter(text)
        .filter_map(|captures| END.split(captures.get(1).or_else(|| captures.get(2))?.as_str()).next())
        .filter(|command| !command.is_empty() && !command.starts_with('{'))
        .filter(|command| !NOT_ADVICE.iter().any(|start| command.starts_with(start)))
        .filter(|command| !FRAGMENTS.contains(command))
        .collect()
}

/// Checks one command, word by word.
///
/// A message may only name a command, as in "`pm env set` changes them". But if the program fills in values, the user
/// will paste the command, so it must be complete.
fn check(pm: &mut Command, command: &str) -> Result<(), clap::Error> {
    // The words of a one-off command are not ours.
    let pm_part =
        command.split_once(" -- ").map_or_else(|| command.to_owned(), |(before, _)| format!("{before} -- true"));
    let without_flags = OPTIONAL_FLAGS.replace_all(&pm_part, "$1");
    let words =
        common::launch::words(&without_flags).map_err(|error| clap::Error::raw(ErrorKind::InvalidValue, error))?;

    let mut line = vec!["pm".to_owned()];
    for word in &words {
        let mut filled = fitting_word(pm, &line, word);
        // In a project's directory, the application can be left out.
        if filled.as_ref().is_err_and(is_invalid_application) {
            line.push("shop".to_owned());
            filled = fitting_word(pm, &line, word);
        }
        line.push(filled?);
    }

    match pm.try_get_matches_from_mut(&line) {
        Err(error) if error.use_stderr() && command.contains('{') => Err(error),
        Ok(_) | Err(_) => Ok(()),
    }
}

/// The first way to fill in a word with which a line can still become valid.
fn fitting_word(pm: &mut Command, line: &[String], word: &str) -> Result<String, clap::Error> {
    let mut first_error = None;
    for sample in SAMPLES {
        let filled = PLACEHOLDER.replace_all(word, sample).into_owned();
        match pm.try_get_matches_from_mut(line.iter().chain([&filled])) {
            Err(error) if error.use_stderr() && !is_incomplete(&error) => first_error.get_or_insert(error),
            Ok(_) | Err(_) => return Ok(filled),
        };
    }
    Err(first_error.unwrap())
}

fn is_invalid_application(error: &clap::Error) -> bool {
    error.kind() == ErrorKind::ValueValidation
        && error.get(ContextKind::InvalidArg) == Some(&ContextValue::String("<APPLICATION>".to_owned()))
}

fn is_incomplete(error: &clap::Error) -> bool {
    let lacks_value = error.get(ContextKind::InvalidValue) == Some(&ContextValue::String(String::new()));
    lacks_value
        || matches!(
            error.kind(),
            ErrorKind::MissingRequiredArgument
                | ErrorKind::MissingSubcommand
                | ErrorKind::DisplayHelpOnMissingArgumentOrSubcommand
        )
}

fn summary(error: &clap::Error) -> String {
    error.to_string().split("\n\n").next().unwrap().replace('\n', " ")
}

#[test]
fn every_command_that_a_message_advises_can_be_parsed() {
    let mut pm = definition();
    let mut all_messages = messages::in_sources();
    all_messages.extend(messages::in_help(&pm));

    let mut checked = 0;
    let mut wrong = Vec::new();
    for message in &all_messages {
        for command in commands_in(&message.text) {
            checked += 1;
            if let Err(error) = check(&mut pm, command) {
                wrong.push(format!("{}: `pm {command}`: {}", message.place, summary(&error)));
            }
        }
    }

    println!("checked {checked} commands");
    assert!(checked > 600, "only {checked} commands were found");
    assert!(wrong.is_empty(), "{}", wrong.join("\n"));
}

#[test]
fn mistakes_in_advice_are_found() {
    let mut pm = definition();

    for (message, expected) in [
        ("Run `pm service restore {typed} {name} --bakup {number}`.", "'--bakup'"),
        ("`pm cluster stauts` lists them", "'stauts'"),
        ("to continue: pm job follow {application} {job}", "unexpected argument"),
        ("pm node drain {node} --yes=please", "'please'"),
        ("see `pm release promote {typed}`", "required arguments"),
    ] {
        let [command] = commands_in(message)[..] else {
            panic!("{message} has one command");
        };

        let reason = summary(&check(&mut pm, command).unwrap_err());

        assert!(reason.contains(expected), "{message}: {reason}");
    }
}
