//! The most common transcripts, compared with the snapshots in `transcripts/`. `cluster_up` records that of `pm up`.
//!
//! `PM_TEST_UPDATE=1` writes the snapshots. Read their differences as a user would before you commit them.

use std::fs;
use std::path::Path;

use anyhow::{Context as _, Result, ensure};
use integration::{DevProcess, PmOutput, TestApp, eventually};
use testing::{need, require};

use crate::needs::write;
use crate::support::pm_line;

const SNAPSHOTS: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/it/transcripts");
const SERVER: &str = "import http.server, os
http.server.HTTPServer(('', int(os.environ['PORT'])), http.server.SimpleHTTPRequestHandler).serve_forever()
";
/// Parts of the lines that depend on the speed of the machine, or on what it has installed.
const OCCASIONAL: [&str; 3] = [" % of ", " during the switch, ", ": installing "];
/// The words that an ID follows.
const BEFORE_ID: [&str; 6] = ["job ", "Job ", "job:", "abort ", "instance ", "backup "];

/// Compares the output of `pm ARGUMENTS` with the snapshot of that name.
pub(crate) fn compare(name: &str, arguments: &str, output: &str) -> Result<()> {
    let mut lines: Vec<String> =
        output.lines().filter(|line| !OCCASIONAL.iter().any(|part| line.contains(part))).map(normalize).collect();
    // The log of a failed phase can overtake the lines of earlier phases.
    let failed = lines.iter().position(|line| line.contains(" FAILED"));
    lines[..failed.unwrap_or(0)].sort_by_key(|line| line.starts_with("    | "));
    let actual = format!("$ pm {arguments}\n{}\n", lines.join("\n"));

    let path = Path::new(SNAPSHOTS).join(format!("{name}.txt"));
    if std::env::var_os("PM_TEST_UPDATE").is_some() {
        fs::create_dir_all(SNAPSHOTS)?;
        fs::write(&path, &actual)?;
    }

    let expected = fs::read_to_string(path).with_context(|| format!("reading the snapshot `{name}`"))?;
    ensure!(
        actual == expected,
        "`{name}` has changed; PM_TEST_UPDATE=1 accepts this.\nbefore:\n{expected}\nnow:\n{actual}"
    );
    Ok(())
}

/// Replaces times, ports, versions, IDs and the node's name. Single digits, such as those of releases, stay.
fn normalize(line: &str) -> String {
    let is_separator = |letter: char| !letter.is_ascii_alphanumeric() && letter != '.';
    let mut text = String::new();
    for piece in line.split_inclusive(is_separator) {
        let word = piece.trim_end_matches(is_separator).trim_end_matches('.');
        let unit = word.trim_start_matches(|letter: char| letter.is_ascii_digit() || letter == '.');
        let is_id = BEFORE_ID.iter().any(|before| text.ends_with(before));
        text.push_str(match unit {
            _ if word.len() >= 16 && word.bytes().all(|byte| byte.is_ascii_hexdigit()) => "HEX",
            "ms" | "s" | "m" if unit != word => "TIME",
            "" if word.len() > 1 || (is_id && !word.is_empty()) => "N",
            _ => word,
        });
        text.push_str(&piece[word.len()..]);
    }

    if let Some((before, rest)) = text.split_once("node 1 (")
        && let Some((_, after)) = rest.split_once(')')
    {
        return format!("{before}node 1 (NAME){after}");
    }
    // The offset of a time zone has either sign.
    text.replace(":N-N:N", ":N+N:N")
}

async fn run(dev: &DevProcess, directory: &Path, line: &str) -> Result<PmOutput> {
    let arguments: Vec<&str> = line.split(' ').collect();
    PmOutput::in_directory(directory, &dev.config_home(), &arguments).await
}

/// Compares a command that succeeds. The job's log is left out, because it arrives independently of the steps.
async fn record(dev: &DevProcess, directory: &Path, name: &str, line: &str) -> Result<()> {
    let output = run(dev, directory, line).await?.success()?;
    let progress: String = output.stderr.split_inclusive('\n').filter(|text| !text.starts_with("    | ")).collect();
    compare(name, line, &(progress + &output.stdout))
}

#[test]
fn only_details_that_differ_between_runs_are_replaced() {
    assert_eq!(
        normalize("release 2 (job 7) on node 1 (a-b) took 1.5s, not 40ms. http://shop:4250/"),
        "release 2 (job N) on node 1 (NAME) took TIME, not TIME. http://shop:N/"
    );
}

#[tokio::test]
async fn everyday_changes_match_their_snapshots() -> Result<()> {
    require(&[need::ROOT, need::VENV]);
    let dev = DevProcess::start().await?;
    let files = [("Procfile", "web: python3 app.py\n"), ("app.py", SERVER), ("requirements.txt", "")];
    let shop = write(&dev, "shop", &files)?;
    let shop = Path::new(&shop);

    record(&dev, shop, "first_deployment", "deploy").await?;
    fs::write(shop.join("app.py"), format!("# Changed.\n{SERVER}"))?;
    record(&dev, shop, "second_deployment", "deploy").await?;
    record(&dev, shop, "setting", "env set COLOR=blue").await?;
    record(&dev, shop, "rollback", "rollback").await?;
    record(&dev, shop, "status", "status").await?;
    pm_line(&dev, "keep shop uploads").await?;
    pm_line(&dev, "service backup shop kept").await?;
    record(&dev, shop, "restore", "service restore shop kept --yes").await?;

    dev.mark_passed();
    Ok(())
}

#[tokio::test]
async fn failures_match_their_snapshots_and_verbose_adds_steps_and_digests() -> Result<()> {
    let dev = DevProcess::start().await?;
    let mut unbuilt = TestApp::server("wiki", "hello")?;
    unbuilt.prepare(&["echo 'Error: no package is called flsk'", "false"])?;
    let blog = TestApp::server("blog", "hello")?;
    blog.file("server.py", "raise SystemExit('Error: MAIL_FROM is not set')")?;

    let build = run(&dev, unbuilt.path(), "deploy").await?.failure()?;
    compare("failed_build", "deploy", &build.stderr)?;
    let crash = run(&dev, blog.path(), "deploy").await?.failure()?;
    compare("crash", "deploy", &crash.stderr)?;
    eventually("the failed instance is gone", || async {
        let view = dev.application("blog").await.ok()?;
        view.versions
            .iter()
            .flat_map(|version| &version.instance_types)
            .all(|instance_type| instance_type.instances.is_empty())
            .then_some(())
    })
    .await?;
    record(&dev, blog.path(), "why", "why").await?;

    let mut other = TestApp::server("other", "hello")?;
    other.prepare(&["false"])?;
    let verbose = normalize(&run(&dev, other.path(), "deploy --verbose").await?.failure()?.stderr);
    for part in ["code: HEX", "prepare    FAILED", "step `prepare` failed"] {
        ensure!(verbose.contains(part), "{part} is missing in {verbose}");
    }
    dev.mark_passed();
    Ok(())
}
