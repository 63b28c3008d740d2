//! What a build takes from the previous one: `cached`, `restore_cache` and `save_cache` (H7).

use common::assignment::AssignedBuild;
use common::id::JobId;

use super::{build, wait_built, wait_failed};
use crate::node::Node;

const INSTALL: &str = "install() { echo installing; mkdir -p packages/{a,b,c/empty}; \
                       for file in {a,b,c}/{1,2}; do echo $file > packages/$file; done; ln -s a/1 packages/link; }";
/// Prints everything about the packages that a release has, after a line with `listing`.
const LIST: &str = "echo listing; find packages -printf '%p %y %m %T@ %l\\n' | sort; grep -r . packages | sort";

fn assign(node: &Node, job: u64, commands: &[&str]) {
    let commands = [&[INSTALL][..], commands].concat();
    node.pacemaker.assign_builds(vec![AssignedBuild { job: JobId(job), ..build(node, &commands) }]);
}

/// Runs a build, and returns its log.
async fn run(node: &Node, job: u64, commands: &[&str]) -> String {
    assign(node, job, commands);
    wait_built(node, job).await;
    String::from_utf8(node.pacemaker.memory().logs.get(&JobId(job)).cloned().unwrap_or_default()).unwrap()
}

#[tokio::test(flavor = "multi_thread")]
async fn changes_of_later_commands_are_undone_and_other_files_are_not_copied() {
    let node = Node::started().await;
    let install = "cached packages source.txt -- install";
    let identify = "stat -c '%i %z' packages/a/2";
    let overwrite = "cp -p packages/a/1 $TMPDIR/old; echo new > packages/a/1; touch -r $TMPDIR/old packages/a/1";
    let rearrange = "rm -r packages/b; ln -s a packages/b; chmod 700 packages/c packages/c/1; touch packages/c/new";
    let commands = [install, LIST, identify, overwrite, rearrange];

    let mut listings = Vec::new();
    for job in 1..=3 {
        let log = run(&node, job, &commands).await;
        assert_eq!(log.contains("installing"), job == 1, "{log}");
        listings.push(log.split_once("listing\n").unwrap().1.to_owned());
    }

    assert_eq!(listings[1], listings[0]);
    assert_eq!(listings[2], listings[0]);
}

#[tokio::test(flavor = "multi_thread")]
async fn installation_without_a_lock_file_is_reused_for_a_day_with_the_lock_file_that_it_wrote() {
    let node = Node::started().await;
    let install = "cached packages lock source.txt --daily -- eval 'install; echo written > lock'; cat lock";
    let age = |hours: u8| format!("touch -d '{hours} hours ago' $XDG_CACHE_HOME/kept/packages/*/id");
    run(&node, 1, &[install]).await;

    let same_day = run(&node, 2, &[&age(23), install]).await;
    let next_day = run(&node, 3, &[&age(25), install]).await;
    let other_registry = run(&node, 4, &["export NPM_CONFIG_REGISTRY=other", install]).await;

    assert!(same_day.starts_with("packages is as it was: source.txt did not change"), "{same_day}");
    assert!(same_day.contains("for one day") && same_day.ends_with("\nwritten\n"), "{same_day}");
    assert_eq!(next_day, "installing\nwritten\n");
    assert_eq!(other_registry, "installing\nwritten\n");
}

#[tokio::test(flavor = "multi_thread")]
async fn workspace_gets_the_packages_of_its_members_until_one_of_them_or_a_setting_changes() {
    let node = Node::started().await;
    let install = "cached --workspace source.txt -- eval 'echo installing; mkdir -p {.,web}/node_modules; \
                   cp web/package.json web/node_modules; $extra'; cat web/node_modules/package.json";
    let builds = [
        ("echo 1 > web/package.json", true, "1"),
        ("echo 1 > web/package.json", false, "1"),
        ("echo 2 > web/package.json", true, "2"),
        ("echo 2 > web/package.json; export NPM_CONFIG_OMIT=optional", true, "2"),
        ("echo 3 > web/package.json; extra='touch web/worker.js'", true, "3"),
        ("echo 3 > web/package.json; extra='touch web/worker.js'", true, "3"),
    ];

    for (job, (change, installs, version)) in (1..).zip(builds) {
        let log = run(&node, job, &["mkdir web", change, install]).await;

        assert_eq!(log.contains("installing"), installs, "after `{change}`: {log}");
        assert!(log.lines().any(|line| line == version), "after `{change}`: {log}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn cache_of_a_framework_survives_a_failed_build_but_not_a_change_of_the_packages() {
    let node = Node::started().await;
    let install = "cached packages source.txt -- install";
    let compile = "restore_cache packages/.cache; mkdir -p packages/.cache; echo -n + >> packages/.cache/runs";
    let save = "cat packages/.cache/runs; save_cache packages/.cache; [ ! -e packages/.cache ]";
    run(&node, 1, &[install, compile, save]).await;
    assign(&node, 2, &[install, compile, "false"]);
    wait_failed(&node, 2).await;

    let warm = run(&node, 3, &[install, compile, save]).await;
    let cold = run(&node, 4, &["echo other > source.txt", install, compile, save]).await;

    assert!(warm.contains("packages/.cache is from the previous build") && warm.ends_with("\n+++"), "{warm}");
    assert_eq!(cold, "installing\n+");
}

#[tokio::test(flavor = "multi_thread")]
async fn installation_that_writes_outside_its_directory_is_not_cached() {
    let node = Node::started().await;
    let cases = [
        ("", ".cache/browser", false),
        ("--daily", ".cache/browser", false),
        ("--daily", "public/worker", false),
        ("--daily", ".local/share/pnpm/store", true),
        ("--check-other-files", "generated/client", false),
        ("", "generated/client", true),
    ];

    for (job, (flag, path, is_cached)) in (1..).step_by(2).zip(cases) {
        let install =
            format!("cached packages source.txt {flag} -- eval 'install; mkdir -p {path}; touch {path}/file'");
        run(&node, job, &[&install]).await;

        let log = run(&node, job + 1, &[&install]).await;

        assert_eq!(log.contains("installing"), !is_cached, "{install}: {log}");
        assert_eq!(log.contains(&format!("also wrote {path}/file,")), !is_cached, "{install}: {log}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn cache_of_a_framework_starts_empty_after_a_patch_or_a_change_of_its_files() {
    let node = Node::started().await;
    let install = "cached packages source.txt -- install";
    let compile = "restore_cache compiled settings; mkdir -p compiled; echo -n + >> compiled/runs; cat compiled/runs";
    let not_cached = "cached nothing source.txt -- true";
    let changes = [
        ("echo 1 > packages/a/1", "+"),
        ("echo 1 > packages/a/1", "++"),
        ("echo 2 > packages/a/1", "+"),
        ("rm -r packages; install", "+"),
        ("echo 1 > settings", "+"),
        ("echo 1 > settings", "++"),
        ("echo 2 > settings", "+"),
        (not_cached, "+"),
        (not_cached, "+"),
    ];

    for (job, (change, runs)) in (1..).zip(changes) {
        let log = run(&node, job, &[install, change, compile, "save_cache compiled"]).await;

        assert_eq!(log.lines().last(), Some(runs), "build {job}, after `{change}`: {log}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn cache_of_a_framework_follows_the_content_of_npm_packages_that_are_installed_every_time() {
    let node = Node::started().await;
    let install = "mkdir -p node_modules/{a,.cache} apps/web/node_modules/b shared; echo 1 > node_modules/a/main; \
                   ln -s ../shared node_modules/linked; date +%N | tee node_modules/{.modules.yaml,.cache/other}";
    let compile = "restore_cache compiled; mkdir -p compiled; echo -n + >> compiled/runs; cat compiled/runs";
    let changes = [
        ("true", "+"),
        ("true", "++"),
        ("echo 2 > shared/main", "+++"),
        ("echo 2 > node_modules/a/main", "+"),
        ("true", "+"),
        ("echo 1 > apps/web/node_modules/b/main", "+"),
        ("true", "+"),
        ("ln -sfn a node_modules/linked", "+"),
    ];

    for (job, (change, runs)) in (1..).zip(changes) {
        let log = run(&node, job, &[install, change, compile, "save_cache compiled"]).await;

        assert_eq!(log.lines().last(), Some(runs), "build {job}, after `{change}`: {log}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn cache_of_a_framework_does_not_replace_committed_files() {
    let node = Node::started().await;
    run(&node, 1, &["restore_cache images; mkdir images; touch images/cached; save_cache images"]).await;

    let log = run(&node, 2, &["mkdir images; touch images/committed", "restore_cache images; ls images"]).await;

    assert_eq!(log, "images already exists, so it is not taken from the previous build\ncommitted\n");
}
