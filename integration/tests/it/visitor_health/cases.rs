//! Deploys a second release under load, and compares the result with the expected one.

use std::fs;
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use futures_util::future::join_all;
use integration::{DevProcess, TestApp, eventually, lasts};
use serde_json::json;

use super::traffic::{PASSWORD, Visitors, Visits};
use crate::support::{deploy, pm_line};

/// A time that is long enough for the 20 requests that a comparison needs, and to see that a recovery lasts.
const SAMPLE: Duration = Duration::from_secs(4);
/// A bad release must be gone within this time, so a good one is observed for as long.
const RECOVERY_MAX: Duration = Duration::from_secs(30);
/// The further time that a hang takes: it is confirmed again once the previous release is up.
const SECOND_CONFIRMATION: Duration = Duration::from_secs(15);
/// Longer than routers hold a request, and than a long poll.
const HELD_TIMEOUT: Duration = Duration::from_secs(35);

/// The circumstances of a deployment.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Setup {
    Plain,
    KeptFiles,
    Sleep,
    Password,
    LongPolls,
    Scanner,
    /// The fault appears after a minute.
    LateFault,
    /// The database fails before the deployment.
    OutageBefore,
    /// The database fails after the switch.
    OutageAfter,
}

/// The fate of the second release.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Verdict {
    Refused,
    RolledBack,
    Stays,
}

/// An application with two releases.
#[derive(Clone, Copy)]
pub(super) struct Case {
    pub(super) name: &'static str,
    /// The modes of `server.py` in the old and the new release.
    modes: [&'static str; 2],
    setup: Setup,
    expected: Verdict,
}

pub(super) const fn bad(name: &'static str, mode: &'static str, setup: Setup, expected: Verdict) -> Case {
    Case { name, modes: ["good", mode], setup, expected }
}

pub(super) const fn good(name: &'static str, modes: [&'static str; 2], setup: Setup) -> Case {
    Case { name, modes, setup, expected: Verdict::Stays }
}

/// Deploys the first release of an application.
pub(super) async fn first_release(dev: &DevProcess, name: &str, mode: &str, setup: Setup) -> Result<TestApp> {
    let mut site = TestApp::command(name, "python3 -u server.py")?;
    site.file("server.py", include_str!("server.py"))?;
    site.file("mode", mode)?;
    let outage = dev.shared().join(name);
    site.set("/instances/0/env", json!({"OUTAGE": outage}))?;
    if setup == Setup::KeptFiles {
        site.file("data/.gitkeep", "")?;
        site.set("/application/keep", json!(["data"]))?;
    }
    if setup == Setup::Sleep {
        site.set("/instances/0/sleep", json!("5s"))?;
    }

    deploy(dev, &site).await?;
    if setup == Setup::Password {
        let line = format!("route access password {name} customer <<< {PASSWORD}");
        pm_line(dev, &line).await?;
    }
    Ok(site)
}

/// Runs all cases at once, prints their figures, and then fails if any case has failed.
pub(super) async fn run_all(dev: &DevProcess, cases: &[Case]) -> Result<()> {
    let results = join_all(cases.iter().map(|case| case.run(dev))).await;
    println!("| case | expected | as expected | requests | failed | recovery | longest wait |");
    println!("| --- | --- | --- | --- | --- | --- | --- |");

    let mut errors = Vec::new();
    for (case, result) in cases.iter().zip(results) {
        let checked = match result {
            Ok((outcome, visits)) => {
                let checked = outcome.and_then(|()| case.check(&visits));
                println!(
                    "| {} | {:?} | {} | {} | {} | {:.1} s | {:.1} s |",
                    case.name,
                    case.expected,
                    checked.is_ok(),
                    visits.requests,
                    visits.failed,
                    visits.recovery.as_secs_f64(),
                    visits.longest_wait.as_secs_f64()
                );
                checked
            }
            Err(error) => Err(error),
        };
        if let Err(error) = checked {
            errors.push(format!("{}: {error:#}", case.name));
        }
    }

    ensure!(errors.is_empty(), "{}", errors.join("\n"));
    Ok(())
}

impl Case {
    /// Returns the figures even if the second release has another fate than expected.
    async fn run(&self, dev: &DevProcess) -> Result<(Result<()>, Visits)> {
        let site = first_release(dev, self.name, self.modes[0], self.setup).await?;
        let mut visitors = Visitors::of(dev, self.name)?;
        visitors.wait_until_served().await?;
        if matches!(self.setup, Setup::KeptFiles | Setup::LongPolls) {
            visitors.timeout = HELD_TIMEOUT;
        }
        if self.setup == Setup::LongPolls {
            visitors.paths = &["/poll"];
        }

        Ok(visitors.during(Box::pin(self.second_release(dev, &site))).await)
    }

    async fn second_release(&self, dev: &DevProcess, site: &TestApp) -> Result<()> {
        lasts(SAMPLE).await;
        if self.setup == Setup::OutageBefore {
            fs::write(dev.shared().join(self.name), "")?;
        }
        site.file("mode", self.modes[1])?;
        site.file("CHANGES", "The second release.")?;
        let output = dev.pm(&["deploy", site.argument()?]).await?;

        match self.expected {
            Verdict::Refused => {
                let text = output.failure()?.stderr;
                ensure!(text.contains("starting in mode"), "no log in: {text}");
            }
            Verdict::RolledBack => {
                output.success()?;
                if self.setup == Setup::LateFault {
                    lasts(Duration::from_secs(60)).await;
                }
            }
            Verdict::Stays => {
                output.success()?;
                return self.observe(dev).await;
            }
        }

        let poll = || async { (self.current(dev).await.ok()? == 1).then_some(()) };
        eventually("the first release is current", poll).await?;
        Visitors::of(dev, self.name)?.wait_until_served().await?;
        lasts(SAMPLE).await;
        Ok(())
    }

    /// Checks that a good release is neither rolled back nor restarted.
    async fn observe(&self, dev: &DevProcess) -> Result<()> {
        if self.setup == Setup::OutageAfter {
            fs::write(dev.shared().join(self.name), "")?;
        }
        if self.setup == Setup::Scanner {
            let mut scanner = Visitors::of(dev, self.name)?;
            scanner.paths = &["/wp-login.php"];
            scanner.during(lasts(RECOVERY_MAX)).await;
        } else {
            lasts(RECOVERY_MAX).await;
        }

        ensure!(self.current(dev).await? == 2, "it was rolled back");
        let instances = dev.instances(self.name).await?;
        ensure!(instances.iter().all(|instance| instance.restarts == 0), "it was restarted");
        Ok(())
    }

    async fn current(&self, dev: &DevProcess) -> Result<u64> {
        let versions = dev.application(self.name).await?.versions;
        let current = versions.iter().find(|version| version.is_current).context("no release is current")?;
        Ok(current.number.0)
    }

    fn check(&self, visits: &Visits) -> Result<()> {
        let Visits { failed, recovery, .. } = *visits;
        match self.expected {
            Verdict::Refused => ensure!(failed == 0, "{failed} requests failed"),
            Verdict::RolledBack if self.setup == Setup::LateFault => {
                ensure!(recovery < RECOVERY_MAX + SECOND_CONFIRMATION, "it took {recovery:.1?}");
            }
            Verdict::RolledBack => ensure!(recovery < RECOVERY_MAX, "it took {recovery:.1?}"),
            Verdict::Stays => {}
        }
        Ok(())
    }
}
