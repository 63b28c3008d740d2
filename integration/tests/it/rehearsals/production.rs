//! The shop in production, and the checks that no rehearsal has changed it or left a copy behind.

use std::io::ErrorKind;
use std::net::{SocketAddr, TcpListener};
use std::process::Command;

use anyhow::{Context as _, Result, bail, ensure};
use common::api::ApplicationView;
use common::api::rehearsals::{Rehearsal, Verdict};
use common::id::VersionNumber;
use integration::{NamespaceCluster, PmOutput, eventually};

use super::project::{ACCESS_LOG, APP, Engine, PAGES, Project, Release, python, wait_for_access_log};

/// The page that writes a row and a file for each `GET`.
pub(super) const WRITING_PAGE: &str = "/click/";
/// An upload, and a file that each PostgreSQL has. A copy that is left behind has them too.
const MARKER_FILES: [&str; 2] = ["terms.txt", "postgresql.auto.conf"];

/// A cluster with the shop, its orders and their backups.
pub(super) struct Production {
    pub(super) cluster: NamespaceCluster,
    pub(super) project: Project,
    /// The stand-in for the outside. The kernel queues its connections until the test counts them.
    billing: TcpListener,
    before: Snapshot,
    marker_count: usize,
}

/// The things that a rehearsal must not change.
#[derive(Debug, Default, PartialEq, Eq)]
struct Snapshot {
    current: Option<VersionNumber>,
    /// The digests of all tables and uploads.
    data: String,
}

impl Production {
    /// Starts machines with these roles, and deploys the shop with this many orders.
    pub(super) async fn start(engine: Engine, roles: &[&str], rows: u32) -> Result<Self> {
        engine.require();
        let cluster = NamespaceCluster::start(roles).await?;
        let billing = TcpListener::bind((cluster.network.observer(), 0))?;
        billing.set_nonblocking(true)?;
        let mut project = Project::new(cluster.directory().join("project"), engine);
        project.variables.insert("BILLING_URL", format!("http://{}/", billing.local_addr()?));
        let mut shop = Self { cluster, project, billing, before: Snapshot::default(), marker_count: 0 };

        shop.pm(&["deploy", shop.project.write(Release::First)?]).await?;
        shop.python(&["data.py", "fill", &rows.to_string()]).await?;
        shop.visit_pages().await?;
        wait_for_access_log(async || shop.pm(&ACCESS_LOG).await).await?;

        // The test restores that follow a backup make copies too.
        shop.marker_count = shop.marker_files()?.len();
        ensure!(shop.marker_count > 0, "the search does not find the live data");
        shop.pm(&["service", "backup", APP, "--all"]).await?;
        shop.before = shop.snapshot().await?;
        Ok(shop)
    }

    /// Runs a `pm` command, and expects it to succeed.
    pub(super) async fn pm(&self, arguments: &[&str]) -> Result<PmOutput> {
        let output = self.cluster.pm(arguments).await?;
        output.success().with_context(|| format!("pm {}", arguments.join(" ")))
    }

    /// Runs Python in production, and returns its output.
    async fn python(&self, arguments: &[&str]) -> Result<String> {
        let python = python();
        let run = ["run", APP, "--", python.as_str()];
        Ok(self.pm(&[run.as_slice(), arguments].concat()).await?.stdout)
    }

    /// Requests a page that must work, and returns its text.
    pub(super) async fn visit(&self, path: &str) -> Result<String> {
        let response = self.cluster.get(1, APP, path).await?;
        ensure!(response.status == 200, "{path} has the status {}: {}", response.status, response.text());
        Ok(response.text())
    }

    async fn visit_pages(&self) -> Result<()> {
        for page in PAGES {
            self.visit(page).await?;
        }
        Ok(())
    }

    /// Builds a release, and rehearses it with one page that no visitor has requested.
    pub(super) async fn rehearse(&self, release: Release) -> Result<Rehearsal> {
        self.rehearse_with(&["deploy", "--rehearse", "--path", WRITING_PAGE, self.project.write(release)?]).await
    }

    /// Runs a `pm` command that rehearses, and checks that its exit code tells CI the verdict.
    pub(super) async fn rehearse_with(&self, command: &[&str]) -> Result<Rehearsal> {
        // A constant load on the home page must not push the other pages out of the recent requests.
        self.visit_pages().await?;

        let output = self.cluster.pm(&[command, &["--format", "json"]].concat()).await?;
        let rehearsal: Rehearsal = output.json().with_context(|| output.stderr.clone())?;
        let expected_code = i32::from(rehearsal.verdict != Some(Verdict::Passed));
        ensure!(output.code == Some(expected_code), "{output:#?}");
        Ok(rehearsal)
    }

    pub(super) fn billing_address(&self) -> Result<SocketAddr> {
        Ok(self.billing.local_addr()?)
    }

    /// The number of connections that the billing service has received since the last call.
    fn take_billing_calls(&self) -> Result<usize> {
        let mut count = 0;
        loop {
            match self.billing.accept() {
                Ok(_) => count += 1,
                Err(error) if error.kind() == ErrorKind::WouldBlock => return Ok(count),
                Err(error) => return Err(error.into()),
            }
        }
    }

    async fn snapshot(&self) -> Result<Snapshot> {
        let current = self.cluster.application(APP).await?.current;
        Ok(Snapshot { current, data: self.python(&["data.py", "digest"]).await? })
    }

    /// Checks that production is as it was, and that no rehearsal has reached the billing service.
    pub(super) async fn check_untouched(&self) -> Result<()> {
        // After a power cut, the database needs a moment.
        let after = eventually("production's data can be read", || async { self.snapshot().await.ok() }).await?;
        assert!(after.data.contains("orders_order") && after.data.contains("terms.txt"), "{after:?}");
        assert_eq!(after, self.before);
        assert_eq!(self.take_billing_calls()?, 0, "a rehearsal has reached the outside");

        // That only counts if production can reach the service.
        let address = self.billing_address()?;
        let connect = format!("import socket; socket.create_connection(('{}', {}))", address.ip(), address.port());
        self.python(&["-c", &connect]).await?;
        assert_eq!(self.take_billing_calls()?, 1);
        Ok(())
    }

    /// The temporary applications of rehearsals, with their managed servers.
    pub(super) async fn copies(&self) -> Result<Vec<ApplicationView>> {
        let mut applications = self.cluster.client()?.applications(None, None).await?;
        applications.retain(|application| application.name.contains("rehearsal-"));
        Ok(applications)
    }

    fn marker_files(&self) -> Result<Vec<String>> {
        let mut find = Command::new("find");
        find.args(self.cluster.machines().map(|machine| self.cluster.data(machine)));
        // The base of production's database is a cache, which stays for the next copy.
        find.args(["-path", "*/heart/copies/*/base", "-prune", "-o"]);
        find.args(["(", "-name", MARKER_FILES[0], "-o", "-name", MARKER_FILES[1], ")", "-print"]);

        // `find` fails if a directory is deleted while it looks, but still prints the files that remain.
        Ok(String::from_utf8(find.output()?.stdout)?.lines().map(str::to_owned).collect())
    }

    /// Waits until no copy is left, neither in the cluster's state nor on a disk.
    pub(super) async fn wait_for_no_copy(&self) -> Result<()> {
        let is_clean = eventually("no copy is left", || async {
            let has_copy = !self.copies().await.ok()?.is_empty();
            (!has_copy && self.marker_files().ok()?.len() == self.marker_count).then_some(())
        });

        if let Err(error) = is_clean.await {
            let names: Vec<String> = self.copies().await?.into_iter().map(|copy| copy.name).collect();
            bail!("{error}: the copies are {names:?}, and the files are {:#?}", self.marker_files()?);
        }
        Ok(())
    }
}
