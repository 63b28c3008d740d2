//! Configurations of other platforms: each becomes a valid manifest, or is refused with the reason.

use std::collections::BTreeSet;
use std::fs;
use std::path::{Path, PathBuf};

use common::manifest;

use super::{RecognitionOptions, recognise};

/// A directory in `tests/platforms`, and strings that must appear in the messages or the manifest.
const EXPECTED: [(&str, &[&str]); 40] = [
    ("app-json-every-key", &["SECRET is a generated secret", "`db` is a PostgreSQL", "add-on `scheduler`"]),
    ("app-json-trailing-comma", &["app.json is not valid JSON", "Correct the file"]),
    ("app-json-wrong-types", &["exec node index.js"]),
    (
        "divio-dockerfile",
        &["Procfile:2: `start migrate`", "Dockerfile is not read", "pm env import divio-dockerfile .env-local"],
    ),
    ("dotcloud-anchors", &["`jobs` names no process"]),
    ("dotcloud-approot-number", &["document_root: \"code/42\""]),
    ("dotcloud-approot-outside", &["`../other` of `www` is outside the source"]),
    ("dotcloud-approot-slashes", &["document_root: \"code/web\""]),
    ("dotcloud-byte-order-mark", &["document_root: \"code\""]),
    (
        "dotcloud-crontab",
        &[
            "runspec: \"42 18 * * *\"   # jobs/crontab:4",
            "date +%%F >> ~/data/log",
            "@reboot` is not a schedule here",
            "`MAILTO=\"user@example.com\"` is not carried over",
            "keep: [\"data\"]",
        ],
    ),
    ("dotcloud-duplicate-service", &["`www` appears twice"]),
    ("dotcloud-empty-mapping", &["a service such as"]),
    (
        "dotcloud-every-key",
        &[
            "the Debian package `libxml2-dev`",
            "gunicorn --preload -w 8 -t 75",
            "MODE: \"production\"",
            "port `feed` of `engine` is not reachable",
            "SERVICE_COLOUR=blue",
            "`portal` is left out: `java`",
            "`ruby_version` of `jobs` had no effect",
            "RACK_ENV: \"staging\"",
        ],
    ),
    ("dotcloud-every-type", &["`a4` is left out: `opa`", "DOTCLOUD_C1_MONGODB_URL"]),
    ("dotcloud-indented-by-tab", &["dotcloud.yml:2: this is not YAML: a tab"]),
    ("dotcloud-list-at-top", &["a service such as"]),
    ("dotcloud-name-number", &["- name: 2"]),
    ("dotcloud-name-too-long", &["`abcdefghijklmnopq` is not a valid name"]),
    ("dotcloud-name-underscore", &["would both be called `my-site`"]),
    ("dotcloud-name-with-hyphen", &["`my-site` is not a valid name"]),
    ("dotcloud-nginx", &["nginx.conf is not read"]),
    ("dotcloud-port-kind-unknown", &["`https`, which is not http"]),
    ("dotcloud-process-and-processes", &["only one is allowed"]),
    ("dotcloud-quoted-and-flow", &["wsgi:application"]),
    ("dotcloud-service-empty", &["`www` needs a mapping"]),
    ("dotcloud-supervisord", &["quantity: 3", "--rate=50%%", "stop: {signal: QUIT, grace: 60s}", "work-report=1"]),
    ("dotcloud-systempackages-string", &["must be a list"]),
    ("dotcloud-two-http-ports", &["port `admin` of `www` is not reachable"]),
    ("dotcloud-type-missing", &["`www` needs a `type`"]),
    ("dotcloud-word-at-top", &["a service such as"]),
    ("dotcloud-yes-in-environment", &["`DEBUG` stays `yes`", "VERSION: \"1.10\""]),
    ("procfile-empty", &["the Procfile names no process"]),
    ("procfile-misnamed", &["not spelled `Procfile`"]),
    ("procfile-no-web", &["worker=1"]),
    ("procfile-odd-lines", &["# not a remark"]),
    ("several-platforms", &["dotcloud.yml is not read", "thirty.ini is not read"]),
    ("thirty-entrypoint-bad", &["`app.application` is not an entry point"]),
    (
        "thirty-every-key",
        &[
            "the Debian package `memcached`",
            "-r current/requirements/production.txt",
            "PYTHONPATH: \"/app/current/project/lib:/app/current/project\"",
            "GREETING: \"hello world\"",
            "celeryd --concurrency=2",
        ],
    ),
    ("thirty-odd-syntax", &["cd /app/current/web", "long: \"one\\ntwo\"", "Rate: \"50%\""]),
    ("thirty-wsgi-and-django", &["the entry point is used", "app:application"]),
];

fn folder(name: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/platforms").join(name)
}

/// All messages about a folder, and its manifest.
fn output_for(name: &str) -> String {
    let options = RecognitionOptions::new(project::Approach::Language);
    match recognise(&folder(name), None, options) {
        Err(unknown) => unknown.to_string(),
        Ok(detected) => {
            let text = &detected.manifest;
            let checked = manifest::parse(text).unwrap_or_else(|faults| panic!("{name}: {faults:?}\n{text}"));
            assert_eq!(checked.notices, [], "{name}: {text}");
            [detected.reasons(), detected.notices(), vec![detected.manifest]].concat().join("\n")
        }
    }
}

#[test]
fn projects_from_other_platforms_are_never_silently_misread() {
    for (name, expected) in EXPECTED {
        let output = output_for(name);
        for part in expected {
            assert!(output.contains(part), "{name}: {part} is missing in\n{output}");
        }
    }

    let folders: BTreeSet<String> =
        fs::read_dir(folder("")).unwrap().map(|entry| entry.unwrap().file_name().into_string().unwrap()).collect();
    let expected = EXPECTED.map(|(name, _)| name.to_owned());
    assert_eq!(folders, BTreeSet::from(expected));
}

/// H5
#[test]
fn git_decides_whether_an_ignored_env_file_is_private() {
    let directory = tempfile::tempdir().unwrap();
    for (path, text) in [
        ("Dockerfile", "FROM debian\nCOPY . .\nCMD serve\n"),
        ("requirements.txt", "flask\n"),
        ("compose.yaml", "services: {web: {build: ., env_file: [.env.docker, .env.mine]}}"),
        (".gitignore", ".env*\n"),
        (".env.docker", "REGION=north\n"),
        (".env.mine", "COLOR=blue\n"),
    ] {
        fs::write(directory.path().join(path), text).unwrap();
    }
    super::revision::git(directory.path(), &["init", "--quiet"]).unwrap();
    super::revision::git(directory.path(), &["add", "--force", ".env.docker"]).unwrap();
    super::revision::git(directory.path(), &["config", "core.fsmonitor", "touch monitored"]).unwrap();

    let manifest =
        recognise(directory.path(), None, RecognitionOptions::new(project::Approach::Best)).unwrap().manifest;

    assert!(manifest.contains("REGION") && !manifest.contains("COLOR"), "{manifest}");
    assert!(!directory.path().join("monitored").exists(), "git ran a program that the project names");
}

#[test]
fn compiled_program_gets_no_advice_about_its_encoding() {
    let directory = tempfile::tempdir().unwrap();
    fs::write(directory.path().join("Procfile"), "web: ./server\n").unwrap();
    let mentions_encoding = |server: &[u8]| {
        fs::write(directory.path().join("server"), server).unwrap();
        let detected = recognise(directory.path(), None, RecognitionOptions::new(project::Approach::Best)).unwrap();
        detected.plan.iter().any(|item| item.text.contains("UTF-8"))
    };

    assert!(mentions_encoding(b"#!/bin/sh\necho caf\xe9\n"));
    assert!(!mentions_encoding(b"\x7fELF\x02\x01\x01\0\xe9"));
}

#[test]
fn value_that_cannot_be_decoded_is_refused_with_its_line_but_a_comment_is_not() {
    let directory = tempfile::tempdir().unwrap();
    let recognise_with = |procfile: &[u8]| {
        fs::write(directory.path().join("Procfile"), procfile).unwrap();
        recognise(directory.path(), None, RecognitionOptions::new(project::Approach::Best))
    };

    let comment = recognise_with(b"# B\xfcro\nweb: ./server\n");
    let value = recognise_with(b"# B\xfcro\nweb: ./server --title=Gr\xfc\xdfe\n");

    assert!(comment.is_ok());
    assert!(value.unwrap_err().to_string().starts_with("Procfile:2: this line has a character that cannot be decoded"));
}
