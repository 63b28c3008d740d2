//! Checks of the console's source: the endpoints that no page calls, and the classes that no style defines.

use std::collections::BTreeSet;
use std::fs;
use std::path::Path;

use anyhow::Result;

/// The reasons why no page calls an endpoint. Each lists its endpoints as a module of `common::api` and a constant.
const UNUSED: [(&str, &str); 10] = [
    (
        "A page runs `pm`, which calls it.",
        "applications::DEPLOY backups::TEMPORARY backups::UPLOAD imports::ABANDON imports::BEGIN imports::FINISH \
         jobs::SET_FINDINGS packages::ASSEMBLE packages::STORE_PARTS packages::UPLOAD recovery::RECOVER \
         services::ADD services::IMPORT",
    ),
    ("The pages name the release that they roll back to.", "applications::ROLLBACK"),
    ("The Configuration page makes this change through a document.", "definitions::SET keep::CHANGE"),
    ("The pages reveal the variables of a service, which hold the same.", "settings::REVEAL_CREDENTIALS"),
    (
        "Only nodes call it.",
        "instances::ROUTER_PROBES jobs::APPEND_LOG logs::HEART_SEARCH logs::ROUTER_SEARCH network::REPORT_TUNNEL \
         nodes::CLOCK nodes::JOIN nodes::REGISTER nodes::RENEW nodes::REPORT nodes::SHUTDOWN runs::HEART_RUN",
    ),
    ("Other programs call it.", "git::RECEIVE registries::HOOK repositories::HOOK sessions::OPEN_CONSOLE"),
    (
        "It is part of work on the machines, which needs a terminal anyway.",
        "buckets::ADOPT cluster::CREATE_JOIN_TOKEN cluster::REMOVE_MEMBER \
         cluster_backups::ACCEPT_RISK cluster_backups::END_SCHEDULE \
         isolation::CHANGE moves::REBALANCE moves::START network::CHANGE network::SET_ADDRESSES \
         nodes::READMIT offers::CHECK offers::PUT offers::REMOVE runtimes::INSTALL upgrades::UPGRADE \
         upgrades::RESTART_SERVER",
    ),
    (
        "It discards data without a backup, which should not take only a click.",
        "applications::DELETE_WITHOUT_BACKUP services::REMOVE_WITHOUT_BACKUP upgrades::DELETE_OLD_DATA",
    ),
    (
        "It belongs to a setup that only `pm` offers, which explains the consequences.",
        "applications::PURGE_ASSETS services::REVOKE_READ_ONLY standby::CHOOSE_TAKEOVER",
    ),
    (
        "A mistake can lock everyone out of the console, or out of approvals.",
        "cluster::FORGET_HOSTNAME protection::SET_APPROVERS users::SET_PROVIDER",
    ),
];

/// The name and the text of each source file below a directory.
pub(super) fn read_sources(directory: &Path) -> Result<Vec<(String, String)>> {
    let mut files = Vec::new();
    for entry in fs::read_dir(directory)? {
        let path = entry?.path();
        if path.is_dir() {
            files.extend(read_sources(&path)?);
        } else if let Some(name) = path.file_stem() {
            files.push((name.to_string_lossy().into(), fs::read_to_string(&path)?));
        }
    }
    Ok(files)
}

#[test]
fn each_endpoint_without_a_page_has_a_reason() -> Result<()> {
    let root = Path::new(env!("CARGO_MANIFEST_DIR")).join("..");
    let pages = read_sources(&root.join("pacemaker/console/src"))?;
    let is_used = |module: &str, name: &str| {
        pages.iter().any(|(_, text)| {
            let mut words = text.split(|character: char| !character.is_alphanumeric() && character != '_');
            text.contains(&format!("{module}::")) && words.any(|word| word == name)
        })
    };

    let mut unused = BTreeSet::new();
    for (module, text) in read_sources(&root.join("common/src/api"))? {
        for item in text.split("pub const ").skip(1) {
            let (name, rest) = item.split_once(": ").unwrap_or_default();
            let (_, method) = rest.split_once("Endpoint::").unwrap_or_default();
            let is_read_only = method.starts_with("get") || method.starts_with("head");
            if rest.starts_with("Endpoint<") && !is_read_only && !is_used(&module, name) {
                unused.insert(format!("{module}::{name}"));
            }
        }
    }

    let listed = UNUSED.iter().flat_map(|(_, endpoints)| endpoints.split_whitespace());
    assert_eq!(unused, listed.map(str::to_owned).collect());
    Ok(())
}

/// The compiler notices neither when a renaming changes a class, nor when its style is left behind.
#[test]
fn each_class_in_a_page_has_a_style() -> Result<()> {
    let root = Path::new(env!("CARGO_MANIFEST_DIR")).join("../pacemaker/console");
    let style = fs::read_to_string(root.join("assets/console.css"))?;
    let classes_in = |text: &str, start: &str| -> BTreeSet<String> {
        let is_end = |character: char| !character.is_ascii_alphanumeric() && !"-_".contains(character);
        text.lines()
            .flat_map(|line| line.trim().split(start).skip(1))
            .filter_map(|rest| rest.split(is_end).next())
            .filter(|name| name.starts_with(char::is_lowercase))
            .map(str::to_owned)
            .collect()
    };

    let pages = read_sources(&root.join("src"))?;
    let used: BTreeSet<_> = pages.iter().flat_map(|(_, text)| classes_in(text, " .")).collect();

    // Scripts find the reason for a refusal by this class.
    let defined = &classes_in(&style, ".") | &["detail".to_owned()].into();
    assert_eq!(&used - &defined, BTreeSet::new());
    Ok(())
}
