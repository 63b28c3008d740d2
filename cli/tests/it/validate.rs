//! Tests `pm app validate`, and `pm deploy` with invalid input.

use crate::support::pm;

const VALID: &str = "\
manifest: {format: 1}
application: {name: hello}
instances:
  - name: web
    runtime: {plugin: paasmaker.runtime.static, version: 1, parameters: {document_root: site}}
";

const INVALID: &str = "\
manifest: {format: 1}
application: {nam: hello}
instances:
  - name: web
    quantity: -1
    runtime: {plugin: paasmaker.runtime.static, version: 1, parameters: {document_root: site}}
";

fn directory_with(manifest: &str) -> tempfile::TempDir {
    let directory = tempfile::tempdir().unwrap();
    std::fs::write(directory.path().join("manifest.yml"), manifest).unwrap();
    directory
}

#[test]
fn a_good_manifest_is_valid() {
    let directory = directory_with(VALID);
    let path = directory.path().to_str().unwrap();

    let output = pm(directory.path(), &["validate", path]);

    assert_eq!(output.code, 0, "{}", output.stderr);
    assert!(output.stdout.contains("`hello` is valid"), "{}", output.stdout);

    let json = pm(directory.path(), &["validate", path, "--format", "json"]);
    let value: serde_json::Value = serde_json::from_str(&json.stdout).unwrap();
    assert_eq!(value["application"], "hello");
}

#[test]
fn all_errors_are_shown_with_their_positions() {
    let directory = directory_with(INVALID);
    let path = directory.path().to_str().unwrap();

    for verb in ["validate", "deploy"] {
        let output = pm(directory.path(), &[verb, path]);
        assert_eq!((output.code, output.stdout.as_str()), (1, ""), "{verb}");
        assert!(output.stderr.contains("manifest.yml:2:"), "{}", output.stderr);
        assert!(output.stderr.contains("manifest.yml:5:"), "{}", output.stderr);
        assert!(output.stderr.contains("name"), "{}", output.stderr);
    }

    let json = pm(directory.path(), &["validate", path, "--format", "json"]);
    let error: serde_json::Value = serde_json::from_str(&json.stderr).unwrap();
    let faults = error["error"]["faults"].as_array().unwrap();
    assert!(faults.len() >= 2, "{faults:?}");
}

#[test]
fn missing_manifest_is_reported() {
    let directory = tempfile::tempdir().unwrap();
    let path = directory.path().to_str().unwrap();

    for verb in ["validate", "deploy"] {
        let output = pm(directory.path(), &[verb, path]);
        assert_eq!(output.code, 1);
        assert!(output.stderr.contains("a Procfile"), "{}", output.stderr);
    }
}

#[test]
fn key_that_has_no_effect_gets_a_notice() {
    let text = VALID.replace("{name: hello}", "{name: hello, tags: {a: 1}}");
    let directory = directory_with(&text);
    let path = directory.path().to_str().unwrap();

    let output = pm(directory.path(), &["validate", path]);

    assert_eq!(output.code, 0, "{}", output.stderr);
    assert!(output.stdout.contains("notice:"), "{}", output.stdout);
    assert!(output.stdout.contains("application.tags"), "{}", output.stdout);
}

#[test]
fn the_next_times_of_each_cron_are_printed() {
    let directory = directory_with(&format!(
        "{VALID}    crons:
      - {{name: clean, runspec: '*/5 * * * *', uri: /clean, timezone: Asia/Kathmandu}}
      - {{runspec: '@yearly', uri: /greet}}
"
    ));
    let path = directory.path().to_str().unwrap();

    let output = pm(directory.path(), &["validate", path]);
    assert_eq!(output.code, 0, "{}", output.stderr);
    let expected = "cron web/clean, */5 * * * * in Asia/Kathmandu:";
    assert!(output.stdout.contains(expected), "{}", output.stdout);
    assert_eq!(output.stdout.matches(" +05:45\n").count(), 5);
    assert_eq!(output.stdout.matches("-01-01 00:00 +00:00\n").count(), 5);

    let json = pm(directory.path(), &["validate", path, "--format", "json"]);
    let value: serde_json::Value = serde_json::from_str(&json.stdout).unwrap();
    let crons = value["crons"].as_array().unwrap();
    assert_eq!(crons[1]["name"], "/greet");
    for cron in crons {
        let next: Vec<&str> = cron["next"].as_array().unwrap().iter().map(|time| time.as_str().unwrap()).collect();
        assert_eq!(next.len(), 5);
        assert!(next.is_sorted(), "{next:?}");
    }
    assert!(crons[0]["next"][0].as_str().unwrap().ends_with(":00+05:45"));
}

#[test]
fn cron_that_is_never_due_is_reported_with_its_position() {
    let directory = directory_with(&format!(
        "{VALID}    crons:
      - {{runspec: '0 0 30 2 *', uri: /clean}}
      - {{runspec: '@daily', uri: /clean, timezone: Europe/Belin}}
"
    ));
    let path = directory.path().to_str().unwrap();

    let output = pm(directory.path(), &["validate", path]);

    assert_eq!((output.code, output.stdout.as_str()), (1, ""));
    assert!(output.stderr.contains("manifest.yml:7:19:"), "{}", output.stderr);
    assert!(output.stderr.contains("never matches"), "{}", output.stderr);
    assert!(output.stderr.contains("manifest.yml:8:52:"), "{}", output.stderr);
    assert!(output.stderr.contains("`Europe/Berlin`?"), "{}", output.stderr);
}

#[test]
fn the_schema_is_a_json_schema() {
    let home = tempfile::tempdir().unwrap();

    let output = pm(home.path(), &["validate", "--schema"]);

    assert_eq!(output.code, 0);
    let schema: serde_json::Value = serde_json::from_str(&output.stdout).unwrap();
    assert!(schema["$schema"].as_str().unwrap().contains("json-schema"));
}
