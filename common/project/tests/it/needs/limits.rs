//! Files that are far larger than any real one are refused while they are read (G14).

use project::{Approach, DetectedProject, DetectionError, ExistingApplication, Source};

use super::Files;

/// Plans a project without a snapshot, which would be as large as its files.
fn plan(files: &Files<'_>) -> Result<DetectedProject, DetectionError> {
    let paths = files.iter().map(|(path, _)| (*path).to_owned()).collect();
    let read = |wanted: &str| {
        let (_, text) = files.iter().find(|(path, _)| *path == wanted)?;
        Some((*text).to_owned())
    };
    let source = Source {
        paths: &paths,
        read: &read,
        has_entries: &|_| false,
        is_tracked: &|_| false,
        parse_variables: |_| Ok([].into()),
        runtimes: &[],
        toolchains: None,
        approach: Approach::LanguageWithPort,
        existing: &ExistingApplication::default(),
        compose: project::ComposeOptions::default(),
        member: None,
        dockerfile: None,
        stage: None,
    };
    project::recognise("shop", &source)
}

fn lines(count: usize, line: impl Fn(usize) -> String) -> String {
    (0..count).map(|number| line(number) + "\n").collect()
}

#[test]
fn files_with_too_many_processes_are_refused_at_the_first_extra_one() {
    let procfile = lines(200_000, |number| format!("p{number}: x"));
    let thirty = format!("[processes]\n{}", lines(5_000, |number| format!("p{number} = x")));
    let supervisor = lines(5_000, |number| format!("[program:p{number}]\ncommand = x"));
    let dotcloud = ("dotcloud.yml", "www:\n  type: python-worker\n");

    for (files, place) in [
        (vec![("Procfile", procfile.as_str())], "Procfile:101"),
        (vec![("thirty.ini", &thirty)], "thirty.ini:102"),
        (vec![dotcloud, ("supervisord.conf", &supervisor)], "supervisord.conf:202"),
    ] {
        let refusal = plan(&files).unwrap_err();

        assert_eq!(refusal.to_string(), format!("{place}: an application can have at most 100 kinds of processes"));
    }
}

#[test]
fn only_the_first_notices_about_a_broken_file_are_shown() {
    let procfile = format!("web: x\n{}", lines(100_000, |number| format!("!{number}")));

    let notices = plan(&[("Procfile", &procfile)]).unwrap().notices();

    assert_eq!(notices.len(), 201);
    assert_eq!(notices.last().unwrap(), "only the first 200 notices are shown");
}

#[test]
fn dockerfile_whose_references_double_a_value_is_refused() {
    let doubling = lines(64, |number| format!("ENV A{}=$A{number}$A{number}", number + 1));
    let dockerfile = format!("FROM python:3.11\nENV A0=xxxxxxxxxx\n{doubling}CMD python app.py\n");

    let refusal = plan(&[("Dockerfile", &dockerfile)]).unwrap_err();

    assert_eq!(refusal.to_string(), "Dockerfile:18: references to variables make the file larger than 1 MiB");
}
