//! The source of the shop in each of its releases.

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context as _, Result, ensure};
use common::manifest::service::{MYSQL, POSTGRES};
use integration::{DevProcess, PmOutput, eventually};
use serde_json::{Value, json};
use testing::{need, require};

use crate::support::pm_line;

pub(crate) const APP: &str = "shop";
/// The pages that visitors read. The order in the second is older than the column for countries.
pub(super) const PAGES: [&str; 3] = ["/orders/", OLD_ORDER, "/terms/"];
pub(super) const OLD_ORDER: &str = "/orders/3/";

/// The shop's database.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Engine {
    Postgres,
    MariaDb,
    Sqlite,
}

impl Engine {
    /// Skips the test unless this machine can run the shop, and isolate its copy.
    pub(crate) fn require(self) {
        require(&[need::DJANGO, need::ROOT, need::IPROUTE, need::NFTABLES]);
        match self {
            Self::Postgres => require(&[need::POSTGRES]),
            Self::MariaDb => require(&[need::MARIADB]),
            Self::Sqlite => {}
        }
    }

    fn services(self) -> Value {
        match self {
            Self::Postgres => json!([{ "name": "db", "plugin": POSTGRES }]),
            Self::MariaDb => json!([{ "name": "db", "plugin": MYSQL }]),
            Self::Sqlite => json!([]),
        }
    }
}

/// The shop's releases. Each works on an empty database.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Release {
    /// The release in production, which all others change.
    First,
    Harmless,
    UniqueIndex,
    RewrittenTable,
    DroppedColumn,
    OldRows,
    OutsideCall,
    /// Drops a column, requires another, and deletes rows.
    Careless,
    /// The first of the two releases that drop a column safely.
    UnusedColumn,
    DroppedLater,
}

impl Release {
    /// The folders in `releases` that are copied over the shop, in their order.
    const fn folders(self) -> &'static [&'static str] {
        match self {
            Self::First => &[],
            Self::Harmless => &["harmless"],
            Self::UniqueIndex => &["unique_index"],
            Self::RewrittenTable => &["rewritten_table"],
            Self::DroppedColumn => &["dropped_column"],
            Self::OldRows => &["old_rows"],
            Self::OutsideCall => &["outside_call"],
            Self::Careless => &["dropped_column", "careless"],
            Self::UnusedColumn => &["unused_column"],
            Self::DroppedLater => &["unused_column", "dropped_later"],
        }
    }
}

/// A directory from which the shop is deployed.
pub(crate) struct Project {
    pub(crate) directory: PathBuf,
    pub(crate) engine: Engine,
    pub(crate) variables: BTreeMap<&'static str, String>,
    /// True if the start command migrates, instead of a release command.
    pub(crate) migrates_at_start: bool,
}

impl Project {
    pub(crate) const fn new(directory: PathBuf, engine: Engine) -> Self {
        Self { directory, engine, variables: BTreeMap::new(), migrates_at_start: false }
    }

    /// Replaces the code with that of a release, and returns the directory as an argument for `pm deploy`.
    pub(crate) fn write(&self, release: Release) -> Result<&str> {
        let code = self.directory.join("orders");
        if code.exists() {
            fs::remove_dir_all(code)?;
        }
        for kept in ["data", "uploads"] {
            fs::create_dir_all(self.directory.join(kept))?;
            fs::write(self.directory.join(kept).join("README"), "Git drops an empty directory.")?;
        }

        let sources = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/it/rehearsals");
        let changes = release.folders().iter().map(|folder| format!("releases/{folder}"));
        for folder in ["shop".to_owned()].into_iter().chain(changes) {
            let content = sources.join(&folder).join(".");
            ensure!(Command::new("cp").arg("-r").arg(content).arg(&self.directory).status()?.success(), "{folder}");
        }
        fs::write(self.directory.join("manifest.yml"), serde_json::to_string_pretty(&self.manifest())?)?;

        self.directory.to_str().context("the name is UTF-8")
    }

    fn manifest(&self) -> Value {
        let python = python();
        let build = json!({ "commands": [format!("{python} -m compileall -q orders")] });
        let server = format!("{python} -m gunicorn wsgi --bind 0.0.0.0:%(port)d --threads 4");
        let migrate = format!("{python} manage.py migrate");
        let server = if self.migrates_at_start { format!("sh -c '{migrate} && exec {server}'") } else { server };
        let launch = json!({ "launch_command": server });

        let mut manifest = json!({
            "manifest": { "format": 1 },
            "application": {
                "name": APP,
                "env": self.variables,
                "keep": ["data", "uploads"],
                "prepare": { "commands": [{ "plugin": "paasmaker.prepare.shell", "parameters": build }] },
            },
            "instances": [{
                "name": "web",
                "runtime": { "plugin": "paasmaker.runtime.shell", "version": 1, "parameters": launch },
                "health": { "path": "/up" },
            }],
            "services": self.engine.services(),
        });
        if !self.migrates_at_start {
            manifest["application"]["release"] = json!({ "commands": [migrate] });
        }
        manifest
    }

    /// Deploys the first release to a development cluster, with a few orders and no backup.
    pub(crate) async fn open_on(&self, dev: &DevProcess) -> Result<()> {
        dev.pm(&["deploy", self.write(Release::First)?]).await?.success()?;
        Self::fill_on(dev).await
    }

    /// Gives the shop on a development cluster a few orders and visitors.
    pub(crate) async fn fill_on(dev: &DevProcess) -> Result<()> {
        pm_line(dev, &format!("run {APP} -- {} data.py fill 100", python())).await?;

        for page in PAGES {
            ensure!(dev.get(&DevProcess::host(APP), page).await?.status == 200, "{page}");
        }
        wait_for_access_log(async || dev.pm(&ACCESS_LOG).await).await
    }
}

/// The Python that has Django.
pub(super) fn python() -> String {
    need::DJANGO.path().display().to_string()
}

/// The arguments of `pm` that look for the last of the pages in the access log.
pub(super) const ACCESS_LOG: [&str; 5] = ["logs", APP, "--requests", "--grep", "/terms/"];

/// Waits until the output of [`ACCESS_LOG`] has the page. Routers write that log with a delay.
pub(super) async fn wait_for_access_log(search: impl AsyncFn() -> Result<PmOutput>) -> Result<()> {
    eventually("the access log has the visits", || async {
        search().await.ok()?.stdout.contains("/terms/").then_some(())
    })
    .await
}
