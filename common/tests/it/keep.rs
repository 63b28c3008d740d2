//! Kept paths in manifests.

use common::application::VersionSpec;
use common::job::Job;
use common::manifest::{self, Fault};
use common::time::Timestamp;
use serde_json::json;

/// Reads a manifest with these kept paths, and more keys for its only type.
fn read(keep: &str, extra: &str) -> Result<VersionSpec, Vec<Fault>> {
    let text = format!(
        "manifest: {{format: 1}}
application: {{name: shop, keep: {keep}}}
instances:
  - name: web
    runtime: {{plugin: paasmaker.runtime.static, version: 1, parameters: {{document_root: .}}}}
    {extra}"
    );
    manifest::parse(&text).map(|checked| checked.spec)
}

fn kept_paths(spec: &VersionSpec) -> Vec<String> {
    spec.keep.iter().map(ToString::to_string).collect()
}

#[test]
fn every_spelling_of_a_path_is_kept_once() {
    let paths = "[data/db, ./data/, /app/data, ~/data, data//x, conf.d/, db.sqlite3]";

    let spec = read(paths, "").unwrap();

    assert_eq!(kept_paths(&spec), ["data", "conf.d/", "db.sqlite3"]);
    let directories: Vec<bool> = spec.keep.iter().map(|path| path.is_directory()).collect();
    assert_eq!(directories, [true, true, false]);
    assert!(spec.services[0].is_directory() && spec.instance_types[0].exclusive);
    assert!(!read(paths, "exclusive: false").unwrap().instance_types[0].exclusive);
}

#[test]
fn paths_that_are_not_below_the_application_are_refused() {
    for (path, reason) in [
        ("../data", "below /app"),
        ("a/../../b", "below /app"),
        ("/application/data", "below /app"),
        ("/app", "whole directory"),
        (".", "whole directory"),
        ("'*.db'", "not expanded"),
        ("'data\\uploads'", "backslash"),
        ("'a, b'", "several paths"),
    ] {
        let faults = read(&format!("[{path}]"), "").unwrap_err();

        assert_eq!(faults[0].path, "application.keep[0]");
        assert!(faults[0].message.contains(reason), "{path}: {faults:?}");
    }
}

#[test]
fn a_linker_never_runs_on_a_kept_path() {
    let linker =
        "startup: [{plugin: paasmaker.startup.filesystemlinker, parameters: {directories: [data/uploads, media]}}]
services: [{name: files, plugin: paasmaker.service.filesystem}]";

    let spec = read("[media]", linker).unwrap();

    let commands = &spec.instance_types[0].startup[0].commands;
    assert!(matches!(&commands[..], [only] if only.contains("/data/files/data/uploads")));
    assert!(read("[data]", linker).is_err());
}

fn keep_later(spec: &mut VersionSpec, path: &str) {
    let path = path.to_owned().try_into().unwrap();
    spec.add_kept_paths(&[path]).unwrap();
}

#[test]
fn exclusive_false_applies_to_paths_that_are_kept_later() {
    let mut spec = read("[]", "exclusive: false").unwrap();

    keep_later(&mut spec, "data");

    assert!(!spec.instance_types[0].exclusive);
    assert!(!spec.cost_notice().contains("requests wait"));
}

#[test]
fn overlap_on_uploads_ends_when_a_path_may_be_a_database() {
    for (path, overlaps) in [("media", true), ("data", false), ("db.sqlite3", false)] {
        let mut spec = read("[wp-content/uploads]", "").unwrap();
        spec.allow_overlap_on_uploads(&[]);

        keep_later(&mut spec, path);

        assert_eq!(spec.overlaps_on_uploads(), overlaps, "{path}");
        assert_eq!(spec.starts_at_handover(), !overlaps, "{path}");
    }
}

#[test]
fn declared_uploads_overlap_whatever_their_name_until_another_path_is_kept() {
    let mut spec = read("[attachments]", "").unwrap();
    spec.allow_overlap_on_uploads(&spec.keep.clone());

    keep_later(&mut spec, "attachments/2027");
    assert!(spec.overlaps_on_uploads());
    keep_later(&mut spec, "data");

    assert!(spec.starts_at_handover());
}

#[test]
fn start_is_not_shown_as_done_before_the_handover() {
    let steps = ["register", "start", "healthy"].map(|name| json!({"name": name, "state": "succeeded"}));
    let job = json!({
        "id": 1, "kind": "deploy", "application": 1, "version": 2, "version_number": 2,
        "state": "running", "steps": steps, "created": Timestamp(0),
    });
    let mut job: Job = serde_json::from_value(job).unwrap();

    job.hide_empty_start();

    assert_eq!(job.steps.len(), 1);
}
