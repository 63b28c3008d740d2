//! The help and the spellings of verbs, in the client alone.

use super::{Arguments, IncompleteLine, help};

/// Parses a line as in the directory of the project `here`.
fn parse(line: &str) -> Option<String> {
    let words: Vec<_> = line.split_whitespace().map(Into::into).collect();
    let arguments = Arguments::read(words.clone())
        .ok()
        .or_else(|| IncompleteLine::new(&words).filter(IncompleteLine::is_safe)?.with("here"))?;
    Some(format!("{arguments:?}"))
}

#[test]
fn definition_is_valid_without_the_parts_of_a_server() {
    Arguments::definition().debug_assert();
}

#[test]
fn help_of_everyday_verbs_has_valid_examples_and_global_options_last() {
    for (verb, examples) in help::EVERYDAY {
        let help = Arguments::read(["pm", verb, "--help"].map(Into::into)).unwrap_err().to_string();
        let (verb_help, global_help) = help.split_once("Global options:").unwrap();

        assert!(!verb_help.contains("--url") && global_help.contains(examples), "{help}");
        for line in examples.lines().skip(1) {
            assert!(parse(line.split('#').next().unwrap()).is_some(), "{line}");
        }
    }
}

#[test]
fn released_spellings_mean_the_same_as_the_new_ones() {
    for (old, new) in [
        ("pm --workspace a delete shop", "pm --workspace a app delete shop"),
        ("pm offer list --format json", "pm service offer list --format json"),
        ("pm runtime list", "pm cluster runtime list"),
        ("pm version stop shop v3", "pm release stop shop r3"),
        ("pm service backup shop --every 48", "pm service backup shop --every 2d"),
        ("pm service backup shop --every 0", "pm service backup shop --every off"),
    ] {
        assert_eq!(parse(old).unwrap(), parse(new).unwrap(), "{old}");
    }
    assert_eq!(parse("pm service backup shop --every 90m"), None);
}

#[test]
fn application_is_inserted_after_the_verb() {
    for (short, full) in [
        ("pm logs --tail", "pm logs here --follow"),
        ("pm --workspace logs env set A=1", "pm --workspace logs env set here A=1"),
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

/// A9
#[test]
fn verbs_of_a_server_say_that_they_need_linux_and_what_to_do() {
    for line in [
        "pm dev",
        "pm dev --deploy . --no-browser",
        "pm agent --join secret",
        "pm machine",
        "pm cluster init --hostname example.com",
        "pm cluster recover --yes",
        "pm cluster backup --check missing.tar",
        "pm service force-primary db.shop",
        "pm service client export",
        "pm node room --size 20G",
        "pm up --restore missing.tar",
    ] {
        let arguments = Arguments::read(line.split(' ').map(Into::into)).expect(line);

        let error = super::run(arguments).unwrap_err();

        assert_eq!(error.code, "needs_linux", "{line}");
        assert!(error.next.as_ref().unwrap().contains("pm up"), "{line}");
    }
}
