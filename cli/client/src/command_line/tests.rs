//! The help, the spellings of verbs, and the reference in the manual, which is generated here.

use std::fmt::Write as _;

use clap::Command;

use super::{Arguments, IncompleteLine, help};

const REFERENCE: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../docs/reference/commands.md");

/// Released spellings, other than verbs without their group.
const RENAMED: [(&str, &str); 5] = [
    ("version", "release"),
    ("release rollback", "rollback"),
    ("promote", "app publish --code-only"),
    ("git remote", "repository remote"),
    ("service store", "cluster bucket"),
];

/// Parses a line as in the directory of the project `here`.
fn parse(line: &str) -> Option<String> {
    let words: Vec<_> = line.split_whitespace().map(Into::into).collect();
    let arguments = Arguments::read(words.clone()).ok().or_else(|| {
        IncompleteLine::new(&words)
            .filter(IncompleteLine::is_safe)?
            .with("here")
    })?;
    Some(format!("{arguments:?}"))
}

fn visible(command: &Command) -> impl Iterator<Item = &Command> {
    command
        .get_subcommands()
        .filter(|verb| !verb.is_hide_set() && verb.get_name() != "help")
}

#[test]
fn help_lists_every_visible_verb_once_and_at_most_36() {
    let root = Arguments::definition();
    let mut verbs: Vec<&str> = visible(&root).map(Command::get_name).collect();
    let mut listed: Vec<&str> = help::sections().flat_map(|(_, names)| names).collect();
    verbs.sort_unstable();
    listed.sort_unstable();

    assert_eq!(listed, verbs, "add the verb to a section or a group");
    assert!(listed.len() <= 36, "move a verb into a group");
    root.debug_assert();
}

#[test]
fn help_of_everyday_verbs_has_valid_examples_and_global_options_last() {
    for (verb, examples) in help::EVERYDAY {
        let help = Arguments::read(["pm", verb, "--help"].map(Into::into))
            .unwrap_err()
            .to_string();
        let (own, global) = help.split_once("Global options:").unwrap();

        assert!(
            !own.contains("--url") && global.contains(examples),
            "{help}"
        );
        for line in examples.lines().skip(1) {
            assert!(parse(line.split('#').next().unwrap()).is_some(), "{line}");
        }
    }
}

#[test]
fn released_spellings_mean_the_same_as_the_new_ones() {
    for (old, new) in [
        (
            "pm --workspace a delete shop",
            "pm --workspace a app delete shop",
        ),
        (
            "pm offer list --format json",
            "pm service offer list --format json",
        ),
        ("pm runtime list", "pm cluster runtime list"),
        ("pm version stop shop v3", "pm release stop shop r3"),
        (
            "pm service backup shop --every 48",
            "pm service backup shop --every 2d",
        ),
        (
            "pm service backup shop --every 0",
            "pm service backup shop --every off",
        ),
    ] {
        assert_eq!(parse(old).unwrap(), parse(new).unwrap(), "{old}");
    }
    assert_eq!(parse("pm service backup shop --every 90m"), None);
}

#[test]
fn application_is_inserted_after_the_verb() {
    for (short, full) in [
        ("pm logs --tail", "pm logs here --follow"),
        (
            "pm --workspace logs env set A=1",
            "pm --workspace logs env set here A=1",
        ),
        ("pm config:set A=1", "pm env set here A=1"),
        ("pm run -- ls -l", "pm run here -- ls -l"),
        ("pm run bash", "pm run here -- bash"),
        ("pm why", "pm why here"),
        ("pm scale web=2", "pm scale here web=2"),
        ("pm route maintenance on", "pm maintenance on here"),
        ("pm domain add a.example", "pm domain add here a.example"),
    ] {
        assert_eq!(parse(short).expect(short), parse(full).unwrap());
    }
    assert!(!parse("pm status").unwrap().contains("\"here\""));
    assert_eq!(parse("pm workspace delete"), None);
    assert_eq!(parse("pm run bash -a staging"), None);
    assert_eq!(parse("pm delete --yes --format json"), None);
}

fn write_verb(text: &mut String, path: &str, verb: &Command) {
    if verb.has_subcommands() {
        for inner in visible(verb) {
            write_verb(text, &format!("{path} {}", inner.get_name()), inner);
        }
        return;
    }
    let positionals = verb
        .get_positionals()
        .map(|one| format!("{}{one}", if one.is_last_set() { "-- " } else { "" }));
    let usage: Vec<String> = std::iter::once(path.to_owned())
        .chain(positionals)
        .collect();
    writeln!(
        text,
        "- `{}`: {}.",
        usage.join(" "),
        verb.get_about().unwrap()
    )
    .unwrap();
    for flag in verb.get_arguments() {
        if !(flag.is_positional()
            || flag.is_global_set()
            || flag.is_hide_set()
            || flag.get_id() == "help")
        {
            let defaults = flag
                .get_default_values()
                .first()
                .filter(|_| flag.get_action().takes_values());
            let default = defaults
                .map(|value| format!(" [default: {}]", value.display()))
                .unwrap_or_default();
            writeln!(text, "  - `{flag}`: {}{default}.", flag.get_help().unwrap()).unwrap();
        }
    }
}

fn reference() -> String {
    let mut root = Arguments::definition();
    root.build();
    let mut text = "# Commands\n\nThis page is generated from the help. `pm COMMAND --help` has more details, and the global options\n\
        `--format`, `--url`, `--ca` and `--workspace`. In a project's directory, you can leave out `<APPLICATION>`.\n\
        `pm completions SHELL` prints a completion script.\n".to_owned();
    for (heading, names) in help::sections() {
        writeln!(text, "\n## {heading}\n").unwrap();
        for name in names {
            write_verb(
                &mut text,
                &format!("pm {name}"),
                root.find_subcommand(name).unwrap(),
            );
        }
    }
    text.push_str(
        "\n## Other spellings\n\nThe help does not list these, but they keep working.\n\n",
    );
    for (old, new) in RENAMED {
        writeln!(text, "- `pm {old}` is `pm {new}`.").unwrap();
    }
    for (group, members) in help::GROUPS {
        writeln!(
            text,
            "- `{group}` is optional before `{}`.",
            members.replace(' ', "`, `")
        )
        .unwrap();
    }
    text
}

#[test]
fn reference_in_the_manual_matches_the_help() {
    if std::env::var_os("PM_TEST_UPDATE").is_some() {
        std::fs::write(REFERENCE, reference()).unwrap();
    }

    let is_current = std::fs::read_to_string(REFERENCE).unwrap() == reference();

    assert!(
        is_current,
        "run `PM_TEST_UPDATE=1 scripts/test -p paasmaker reference_in`"
    );
}

/// The kind of error in an example of the manual, which is cut where the shell's own syntax begins.
fn error_in(example: &str) -> Option<clap::error::ErrorKind> {
    let ends = [" &&", " #", " >", " <", " |", " \\", " …"];
    let command = ends
        .iter()
        .fold(example, |line, end| line.split(end).next().unwrap());
    // The cut may be inside the quotes of a one-off command.
    let command = command
        .split_once(" -- ")
        .map_or_else(|| command.to_owned(), |(own, _)| format!("{own} -- true"));
    let words = common::launch::words(&command).unwrap();
    let error = Arguments::read(words.into_iter().map(std::ffi::OsString::from)).err()?;
    Some(error.kind())
}

#[test]
fn examples_in_the_manual_fit_the_command_line() {
    use clap::error::ErrorKind::{DisplayHelp, DisplayVersion};
    let (mut checked, mut wrong) = (0, Vec::new());
    for (path, page) in crate::embedded_manual::MANUAL.pages() {
        let blocks = page
            .split("```sh\n")
            .skip(1)
            .filter_map(|rest| rest.split("```").next());
        for line in blocks
            .flat_map(str::lines)
            .filter(|line| line.starts_with("pm "))
        {
            // This example takes its application from the project's directory.
            let example = line.replace("pm open  ", "pm open shop");
            let error =
                error_in(&example).filter(|kind| !matches!(kind, DisplayHelp | DisplayVersion));

            checked += 1;
            wrong.extend(error.map(|kind| (path, line, kind)));
        }
    }
    assert!(checked > 200 && wrong.is_empty(), "{checked}: {wrong:#?}");
}

/// Commands in sentences often leave out their arguments.
#[test]
fn sentences_in_the_manual_name_only_verbs_and_flags_that_exist() {
    use clap::error::ErrorKind::{InvalidSubcommand, UnknownArgument};
    let (mut checked, mut wrong) = (0, Vec::new());
    for (path, page) in crate::embedded_manual::MANUAL.pages() {
        let page = page.replace('\n', " ").replace("pm COMMAND", "pm status");
        for command in page
            .split('`')
            .filter(|text| text.starts_with("pm ") && !text.contains(['[', '<']))
        {
            checked += 1;
            if matches!(error_in(command), Some(InvalidSubcommand | UnknownArgument)) {
                wrong.push((path, command.to_owned()));
            }
        }
    }
    assert!(checked > 200 && wrong.is_empty(), "{checked}: {wrong:#?}");
}
