//! Health without a `health` key: bad releases do not stay, good ones do, and hung instances are restarted.

mod cases;
mod traffic;

use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use integration::{DevProcess, eventually};

use self::cases::Verdict::{Refused, RolledBack};
use self::cases::{Case, Setup, bad, first_release, good, run_all};
use self::traffic::Visitors;
use crate::support::{body, deploy, pm_line};

const BAD: [Case; 13] = [
    bad("all-500", "errors", Setup::Plain, Refused),
    bad("wrong-host", "wrong-host", Setup::Plain, Refused),
    bad("dead-workers", "crashing-workers", Setup::Plain, Refused),
    bad("failed-boot", "listens-briefly", Setup::Plain, Refused),
    bad("hang", "hang", Setup::Plain, Refused),
    bad("never-listens", "never-listens", Setup::Plain, Refused),
    bad("kept-500", "errors", Setup::KeptFiles, Refused),
    bad("kept-hang", "hang", Setup::KeptFiles, Refused),
    bad("password-404", "front-404", Setup::Password, Refused),
    bad("one-in-five", "broken-cart", Setup::Plain, RolledBack),
    bad("sleep-cart", "broken-cart", Setup::Sleep, RolledBack),
    bad("password-cart", "broken-cart", Setup::Password, RolledBack),
    bad("late-hang", "late-hang", Setup::LateFault, RolledBack),
];

const GOOD: [Case; 12] = [
    good("warm-up", ["good", "warm-up"], Setup::Plain),
    good("kept-warm-up", ["good", "warm-up"], Setup::KeptFiles),
    good("sleep-warm-up", ["good", "warm-up"], Setup::Sleep),
    good("cold-cache", ["good", "cold-cache"], Setup::Plain),
    good("password-slow", ["good", "slow"], Setup::Password),
    good("long-polls", ["good"; 2], Setup::LongPolls),
    good("scanner", ["good"; 2], Setup::Scanner),
    good("outage-before", ["database"; 2], Setup::OutageBefore),
    good("outage-after", ["database"; 2], Setup::OutageAfter),
    good("always-404", ["front-404"; 2], Setup::Plain),
    good("kept-always-500", ["front-500"; 2], Setup::KeptFiles),
    good("new-login", ["good", "login"], Setup::Plain),
];

#[tokio::test]
async fn visitors_get_their_pages_without_a_health_check() -> Result<()> {
    let dev = DevProcess::start().await?;
    let names = ["all-500", "failed-boot", "kept-500", "one-in-five", "scanner", "outage-after", "always-404"];
    let mut cases = [BAD.as_slice(), &GOOD].concat();
    cases.retain(|case| names.contains(&case.name));

    let results = tokio::join!(
        run_all(&dev, &cases),
        Box::pin(hung_first_release_is_restarted(&dev)),
        Box::pin(rollback_does_not_wait_for_a_hung_instance(&dev)),
        Box::pin(uncompared_release_goes_live_and_is_reported(&dev)),
    );

    ensure!(matches!(results, (Ok(()), Ok(()), Ok(()), Ok(()))), "{results:#?}");
    dev.mark_passed();
    Ok(())
}

async fn hung_first_release_is_restarted(dev: &DevProcess) -> Result<()> {
    first_release(dev, "first", "good", Setup::Plain).await?;
    let visitors = Visitors::of(dev, "first")?;

    ensure!(visitors.get("/hang").await == Some(200));
    let (served, visits) = visitors.during(visitors.wait_until_served()).await;

    println!("a hung first release: {} requests failed in {:.1?}", visits.failed, visits.recovery);
    served?;
    let poll = || async {
        let instances = dev.instances("first").await.ok()?;
        (instances.first()?.restarts == 1).then_some(())
    };
    eventually("the hung instance was restarted once", poll).await
}

async fn rollback_does_not_wait_for_a_hung_instance(dev: &DevProcess) -> Result<()> {
    let site = first_release(dev, "stuck", "good", Setup::KeptFiles).await?;
    site.file("mode", "ignores-sigterm")?;
    deploy(dev, &site).await?;
    let visitors = Visitors::of(dev, "stuck")?;
    ensure!(visitors.get("/hang").await == Some(200));

    let started = Instant::now();
    let rollback = async { pm_line(dev, "rollback stuck").await.map(|_| started.elapsed()) };
    let time = visitors.during(rollback).await.0?;

    println!("a rollback from a hung exclusive release: {time:.1?}");
    ensure!(time < Duration::from_secs(15), "the rollback took {time:?}");
    ensure!(body(dev, "stuck").await? == "good");
    Ok(())
}

async fn uncompared_release_goes_live_and_is_reported(dev: &DevProcess) -> Result<()> {
    let site = first_release(dev, "forced", "good", Setup::Plain).await?;
    pm_line(dev, "set forced compare_releases=false").await?;

    site.file("mode", "errors")?;
    deploy(dev, &site).await?;

    let reported = async {
        wait_for_failing(dev, &["status", "forced"], "").await?;
        wait_for_failing(dev, &["why", "forced"], "").await?;
        // Other applications of this cluster fail too.
        wait_for_failing(dev, &["cluster", "status"], "forced").await
    };
    let visitors = Visitors::of(dev, "forced")?;
    visitors.during(reported).await.0?;
    ensure!(visitors.get("/").await == Some(500));
    Ok(())
}

/// Waits until a command prints a line with `subject` and the state "failing requests".
async fn wait_for_failing(dev: &DevProcess, command: &[&str], subject: &str) -> Result<()> {
    let poll = || async {
        let output = dev.pm(command).await.ok()?.stdout.to_lowercase();
        let is_match = |line: &str| line.contains(subject) && line.contains("failing requests");
        output.lines().any(is_match).then_some(())
    };
    eventually(&format!("{command:?} shows failing requests"), poll).await
}

#[tokio::test]
async fn recognized_uploads_overlap_and_can_be_exempted_from_a_password() -> Result<()> {
    let dev = DevProcess::start().await?;
    let project = tempfile::tempdir()?;
    let wiki = project.path().join("wiki");
    for directory in ["includes", "images"] {
        std::fs::create_dir_all(wiki.join(directory))?;
    }
    for (file, text) in
        [("Procfile", "web: python3 -m http.server $PORT"), ("includes/WebStart.php", ""), ("images/logo", "")]
    {
        std::fs::write(wiki.join(file), text)?;
    }

    let output = pm_line(&dev, &format!("deploy {}", wiki.display())).await?;

    let printed = output.stdout + &output.stderr;
    ensure!(printed.contains("use the files at once"), "{printed}");
    for (change, status) in [
        ("password wiki customer <<< four green words", 401),
        ("open wiki /images --yes", 200),
        ("block wiki 127.0.0.1", 403),
        ("block wiki 127.0.0.1 --remove --yes", 200),
        ("open wiki /images --remove", 401),
    ] {
        pm_line(&dev, &format!("route access {change}")).await?;
        eventually(change, || async {
            let response = dev.get(&DevProcess::host("wiki"), "/images/logo").await;
            (response.ok()?.status == status).then_some(())
        })
        .await?;
    }
    dev.mark_passed();
    Ok(())
}

mod soak {
    use super::*;

    #[tokio::test]
    async fn bad_releases_are_refused_or_rolled_back() -> Result<()> {
        let dev = DevProcess::start().await?;
        run_all(&dev, &BAD).await?;
        dev.mark_passed();
        Ok(())
    }

    #[tokio::test]
    async fn good_releases_stay_although_they_look_bad() -> Result<()> {
        let dev = DevProcess::start().await?;
        run_all(&dev, &GOOD).await?;
        dev.mark_passed();
        Ok(())
    }
}
