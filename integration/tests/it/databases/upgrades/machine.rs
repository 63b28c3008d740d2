//! A cluster with its own `/usr/lib/postgresql`, in which a test installs and removes versions as `apt-get` would.

use std::fs;
use std::os::unix::fs::symlink;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context as _, Result, ensure};
use common::api::services::EndedOrder;
use common::api::upgrades::{UPGRADE, UpgradeRequest};
use common::id::ServiceName;
use integration::{DevOptions, DevProcess, PmOutput, eventually};
use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use tempfile::TempDir;
use testing::{need, require};

use crate::databases::addresses::database_url;
use crate::databases::writer::query;
use crate::databases::{POSTGRES, application};
use crate::full_disk::DataDisk;
use crate::support::deploy;

/// The newer major version.
pub(super) const NEW: &str = "17";
/// Has an index whose order depends on ICU, an extension, and a large object.
const CONTENT: &str = "CREATE EXTENSION citext; CREATE TABLE words (word text PRIMARY KEY, other citext); \
    INSERT INTO words VALUES ('Zebra'), ('apple'), ('Österreich'); SELECT lo_from_bytea(42, 'picture')";
const CHECK_QUERY: &str = "SELECT current_setting('server_version_num')::int / 10000, \
    string_agg(word, ' ' ORDER BY word), encode(lo_get(42), 'escape') FROM words";

/// The processes that are killed.
#[derive(Clone, Copy, Debug)]
pub(super) enum Victim {
    /// The leader and the heart.
    Agent,
    /// The server and the tasks on its data.
    Sandboxes,
    Both,
}

/// A cluster with the application `shop`, whose database `db` has Debian's version.
pub(super) struct Machine {
    pub(super) dev: DevProcess,
    pub(super) disk: Option<DataDisk>,
    pub(super) url: String,
    /// Debian's major version.
    pub(super) old: String,
    /// The subdirectory `programs` serves as the cluster's `/usr/lib/postgresql`.
    dir: TempDir,
    /// The server's directory.
    data: PathBuf,
}

impl Machine {
    /// If `disk` is a size, the server gets a disk of its own with that size.
    pub(super) async fn start(disk: Option<usize>) -> Result<Self> {
        require(&[need::ROOT, need::POSTGRES_17]);
        let old_programs = need::POSTGRES.path();
        let old = old_programs
            .parent()
            .and_then(Path::file_name)
            .and_then(|name| name.to_str())
            .filter(|major| *major < NEW)
            .unwrap_or_else(|| need::POSTGRES_17.skip());

        let dir = tempfile::tempdir()?;
        let programs = dir.path().join("programs");
        let copy_status = Command::new("cp").args(["-a", "/usr/lib/postgresql"]).arg(&programs).status()?;
        ensure!(copy_status.success(), "could not copy the programs");

        let mut dev =
            DevProcess::start_with(DevOptions { isolated: true, postgres: Some(programs), ..DevOptions::default() })
                .await?;
        let all_data = dev.data().join("heart/data");
        let mut small_disk = None;
        if let Some(size) = disk {
            dev.end_by(Signal::SIGTERM).await?;
            fs::create_dir_all(&all_data)?;
            small_disk = Some(DataDisk::replace(&all_data, size)?);
            dev.spawn()?;
            dev.ready().await?;
        }

        deploy(&dev, &application("shop", POSTGRES, "true")?).await?;
        let url = database_url(&dev).await?;
        query(&url, CONTENT).await.context("it takes the content")?;
        let server = dev.application("db.shop").await?.id;
        Ok(Self { data: all_data.join(format!("{server}/data")), disk: small_disk, old: old.to_owned(), dev, url, dir })
    }

    pub(super) fn install_new(&self) -> Result<()> {
        let link = self.dir.path().join("programs").join(NEW);
        Ok(symlink(need::POSTGRES_17.path(), link)?)
    }

    /// Moves the old programs out of `programs`, or back.
    pub(super) fn move_old(&self, from: &str, to: &str) -> Result<()> {
        let [from, to] = [from, to].map(|name| self.dir.path().join(name));
        fs::create_dir_all(&to)?;
        Ok(fs::rename(from.join(&self.old), to.join(&self.old))?)
    }

    pub(super) async fn upgrade(&self, flags: &[&str]) -> Result<PmOutput> {
        let upgrade = ["service", "upgrade", "shop", "db", "--yes"];
        self.dev.pm(&[&upgrade, flags].concat()).await
    }

    /// Starts an upgrade, or undoes an upgrade, and returns the number of the operation.
    pub(super) async fn start_upgrade(&self, undo: bool) -> Result<u64> {
        let shop = self.dev.application("shop").await?.id;
        let client = self.dev.client()?;
        let names = (shop, ServiceName::parse("db")?);
        let request = UpgradeRequest { undo, to: None };
        Ok(client.change(&UPGRADE, names, &request, None).await?.order)
    }

    async fn outcome(&self, number: u64) -> Option<EndedOrder> {
        let mut server = self.dev.application("db.shop").await.ok()?;
        server.services.pop()?.ended.filter(|ended| ended.order == number)
    }

    pub(super) async fn ended(&self, number: u64) -> Result<EndedOrder> {
        eventually("the upgrade ends", || self.outcome(number)).await
    }

    /// Waits until the live data and the copy show a step. Returns false if the upgrade ends first.
    pub(super) async fn wait_for_step(&self, number: u64, step: fn(&Path, &Path) -> bool) -> Result<bool> {
        let live = self.data.join("postgres");
        let copy = self.data.join(format!("postgres.{number}.partial"));
        let reached = || std::future::ready(step(&live, &copy).then_some(()));
        tokio::select! {
            reached = eventually("the upgrade reaches the step", reached) => reached.map(|()| true),
            ended = self.ended(number) => ended.map(|_| false),
        }
    }

    pub(super) async fn kill(&mut self, victim: Victim) -> Result<()> {
        if let Victim::Agent = victim {
            self.dev.kill().await?;
        } else {
            let processes = self.processes_with_data()?;
            println!("killing {} processes in sandboxes", processes.len());
            if let Victim::Both = victim {
                self.dev.kill().await?;
            }
            for process in processes {
                // The process may already have ended with its parent.
                kill(process, Signal::SIGKILL).ok();
            }
        }

        if let Victim::Agent | Victim::Both = victim {
            self.dev.spawn()?;
            self.dev.ready().await?;
        }
        Ok(())
    }

    /// The processes whose sandbox has the directory of this cluster's server.
    pub(super) fn processes_with_data(&self) -> Result<Vec<Pid>> {
        let mount = format!("{} /data/data ", self.data.display());
        let processes = fs::read_dir("/proc")?.flatten().filter_map(|process| {
            let pid = process.file_name().to_str()?.parse().ok()?;
            let mounts = fs::read_to_string(process.path().join("mountinfo")).ok()?;
            // The path is relative to its file system, which may be that of `/tmp`.
            let is_ours = mounts.contains(mount.trim_start_matches("/tmp"));
            is_ours.then_some(Pid::from_raw(pid))
        });
        Ok(processes.collect())
    }

    /// The major version that serves, which must have the content in alphabetical order.
    pub(super) async fn major(&self) -> Result<String> {
        let output = eventually("the server responds", || query(&self.url, CHECK_QUERY)).await?;
        let major = output.strip_suffix("|apple Österreich Zebra|picture");
        Ok(major.with_context(|| output.clone())?.to_owned())
    }

    pub(super) async fn only_live_data_is_left(&self) -> Result<()> {
        eventually("copies and old data are deleted", || async {
            let has_other = fs::read_dir(&self.data)
                .ok()?
                .flatten()
                .any(|entry| entry.file_name().display().to_string().starts_with("postgres."));
            (!has_other).then_some(())
        })
        .await
    }

    pub(super) fn mark_passed(self) {
        drop(self.disk);
        self.dev.mark_passed();
    }
}
