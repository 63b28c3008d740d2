//! Help, completions and wrong usage.

use crate::support::pm;

#[test]
fn usage_errors_exit_with_code_2() {
    let home = tempfile::tempdir().unwrap();
    for arguments in [
        &["frobnicate"][..],
        &[],
        &["deploy", "--no-such-flag"],
        &["scale", "hello", "web=many"],
        &["why", "job:x"],
        &["status", "not a name"],
        &["--workspace", "Not_A_Stub", "status"],
        &["dev", "--stop", "--deploy", "x"],
        &["version", "promote", "hello"],
    ] {
        let output = pm(home.path(), arguments);

        assert_eq!(output.code, 2, "{arguments:?}: {}", output.stderr);
        assert_eq!(output.stdout, "", "{arguments:?}");
    }
}

#[test]
fn help_of_every_verb_goes_to_stdout() {
    let home = tempfile::tempdir().unwrap();
    let overview = pm(home.path(), &["--help"]);
    assert_eq!(overview.code, 0);

    for verb in [
        "dev",
        "agent",
        "cluster",
        "login",
        "app",
        "deploy",
        "status",
        "release",
        "rollback",
        "restart",
        "scale",
        "logs",
        "job",
        "route",
        "why",
        "workspace",
        "node",
    ] {
        assert!(overview.stdout.contains(&format!("  {verb} ")), "{verb}");
        let help = pm(home.path(), &[verb, "--help"]);
        assert_eq!((help.code, help.stderr.as_str()), (0, ""), "{verb}");
    }

    assert!(overview.stdout.contains("Exit codes"));
}

#[test]
fn no_flag_takes_a_secret() {
    let home = tempfile::tempdir().unwrap();
    let help = pm(home.path(), &["login", "--help"]).stdout;
    assert!(help.contains("--token-stdin"));
    assert!(!help.contains("--token "), "{help}");
}

#[test]
fn completions_exist_for_the_usual_shells() {
    let home = tempfile::tempdir().unwrap();
    for shell in ["bash", "zsh", "fish"] {
        let output = pm(home.path(), &["completions", shell]);
        assert_eq!(output.code, 0);
        assert!(output.stdout.contains("rollback"), "{shell}");
    }
}

#[test]
fn errors_do_not_repeat_the_password_of_a_url() {
    let home = tempfile::tempdir().unwrap();
    let url = crate::support::dead_url().replace("://", "://me:open sesame@");
    let url = url.as_str();

    for words in [&[url][..], &["status", url], &["status", "--url", url]] {
        for format in ["human", "json"] {
            let output = pm(home.path(), &[&["--format", format][..], words].concat());

            assert_ne!(output.code, 0);
            assert!(output.stderr.contains("me:•••@"), "{}", output.stderr);
            assert!(!output.stderr.contains("sesame"), "{}", output.stderr);
        }
    }
}
