//! Being logged in, or not.

use std::os::unix::fs::PermissionsExt as _;

use crate::support::{dead_url, pm, pm_with};

#[test]
fn without_a_login_the_message_says_how_to_get_one() {
    let home = tempfile::tempdir().unwrap();

    let output = pm(home.path(), &["status"]);

    assert_eq!((output.code, output.stdout.as_str()), (1, ""));
    assert!(output.stderr.contains("error: could not"), "{}", output.stderr);
    assert!(output.stderr.contains("pm dev"), "{}", output.stderr);
    assert!(output.stderr.contains("pm login"), "{}", output.stderr);
}

#[test]
fn errors_are_one_json_object_in_json_mode() {
    let home = tempfile::tempdir().unwrap();

    let output = pm(home.path(), &["status", "--format", "json"]);

    assert_eq!((output.code, output.stdout.as_str()), (1, ""));
    let error: serde_json::Value = serde_json::from_str(&output.stderr).unwrap();
    assert_eq!(error["error"]["code"], "not_logged_in");
}

#[test]
fn unreachable_cluster_is_named_in_the_error() {
    let home = tempfile::tempdir().unwrap();
    let url = dead_url();

    let output = pm_with(home.path(), &["--url", &url, "status"], &[("PM_TOKEN", "x")]);

    assert_eq!(output.code, 1);
    assert!(output.stderr.contains(&url), "{}", output.stderr);
    assert!(output.stderr.contains("could not reach a pacemaker"), "{}", output.stderr);
}

#[test]
fn unverified_token_is_not_saved() {
    let home = tempfile::tempdir().unwrap();

    let output = pm(home.path(), &["login", &dead_url(), "--token-stdin"]);

    assert_eq!(output.code, 1);
    assert!(!home.path().join("paasmaker").exists());
}

#[test]
fn damaged_login_file_is_reported() {
    let home = tempfile::tempdir().unwrap();
    let directory = home.path().join("paasmaker");
    std::fs::create_dir(&directory).unwrap();
    let file = directory.join("login.json");
    std::fs::write(&file, "{").unwrap();
    std::fs::set_permissions(&file, std::fs::Permissions::from_mode(0o600)).unwrap();

    let output = pm(home.path(), &["status"]);

    assert_eq!(output.code, 1);
    assert!(output.stderr.contains("login.json"), "{}", output.stderr);
}
