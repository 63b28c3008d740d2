//! A PostgreSQL with a standby under constant writes, while machines fail.

mod history;
mod read_only;
mod settings;
mod shop;
mod swaps;
mod switchover;

use std::time::Duration;

use anyhow::{Context as _, Result};
use integration::{eventually, lasts};
use testing::{Tier, rounds};

use self::shop::{Shop, now};
use super::faults::Fault;

/// The faults of one machine.
const FAULTS: [Fault; 5] = [Fault::PowerCut, Fault::CutOff, Fault::Frozen, Fault::FullDisk, Fault::WrongClock];
/// A time after which every lease has expired.
const LEASES_END: Duration = Duration::from_secs(5);

fn number_in(variable: &str) -> Result<Option<u64>> {
    Ok(std::env::var(variable).ok().map(|text| text.parse()).transpose()?)
}

/// Waits for a line in the log of the database's servers.
async fn wait_for_log_line(shop: &Shop, part: &str) -> Result<String> {
    eventually(&format!("a server logs `{part}`"), || async {
        let log = shop.pm(&["logs", "db.shop", "--lines", "2000"]).await.ok()?;
        log.lines().rfind(|line| line.contains(part)).map(str::to_owned)
    })
    .await
}

/// Adds a standby to a running database, which ends its direct connections. Returns the primary's own URL.
async fn add_standby(shop: &Shop) -> Result<String> {
    let url = shop.pm(&["run", "shop", "--", "printenv", "DATABASE_URL"]).await?;
    // Programs of the machine do not know the name that the application uses.
    let server = shop.cluster.instances("db.shop").await?.remove(0);
    let address = shop.cluster.network.address(shop.cluster.machine_of(server.node)?);
    let url = url.replace("@db:5432", &format!("@{address}:{}", server.port.unwrap_or_default()));
    let before = shop.pm(&["service", "show", "shop"]).await?;

    let sleep = [url.trim(), "-c", "SELECT pg_sleep(600)"];
    let count_sleepers = "SELECT count(*) FROM pg_stat_activity WHERE wait_event = 'PgSleep'";
    let add_and_count = async {
        eventually("a direct connection is open", || async {
            shop.sql(count_sleepers).await.ok().filter(|count| count == "1")
        })
        .await?;
        shop.pm(&["service", "standby", "shop"]).await?;
        shop.sql(count_sleepers).await
    };
    let (direct, remaining) = tokio::try_join!(shop.cluster.run_on(1, "psql", &sleep), add_and_count)?;
    assert!(direct.stderr.contains("terminating connection"), "{}", direct.stderr);
    assert_eq!(remaining, "0");

    eventually("the application reaches its database by name", || async {
        let view = shop.cluster.application("shop").await.ok()?;
        (view.current?.0 == 2 && view.job.is_none()).then_some(())
    })
    .await?;

    let after = shop.pm(&["service", "show", "shop"]).await?;
    assert!(before.contains("is lost with node"), "{before}");
    assert!(after.contains("is in sync") && after.contains("left to apply"), "{after}");
    Ok(url.trim().to_owned())
}

/// Cuts the primary off, and commits three times there without waiting for the standby.
async fn split_brain(shop: &mut Shop, url: &str) -> Result<()> {
    let (primary, standby) = shop.synced_pair().await?;

    shop.inject(primary, Fault::CutOff).await?;
    let mut psql = vec![url, "-c", "SET synchronous_commit = local"];
    psql.extend(["-c", "CREATE TABLE a ()", "-c", "CREATE TABLE b ()", "-c", "CREATE TABLE c ()"]);
    shop.cluster.run_on(primary, "psql", &psql).await?.success()?;
    shop.wait_for_new_writes().await?;
    shop.repair()?;

    assert_eq!(shop.synced_pair().await?, (standby, primary));
    let dropped = wait_for_log_line(shop, "unacknowledged commits").await?;
    // The application and autovacuum may have added a few of their own.
    assert!((3..10).any(|count| dropped.contains(&format!("dropping {count} "))), "{dropped}");
    Ok(())
}

/// Moves the primary to its standby, and drains that machine.
async fn move_and_drain(shop: &Shop) -> Result<()> {
    let (primary, standby) = shop.synced_pair().await?;
    let node = shop.cluster.node(standby)?.to_string();

    let started = now();
    shop.pm(&["service", "move", "shop", "--to", &node]).await?;
    assert_eq!(shop.synced_pair().await?, (standby, primary));
    println!("move: {} ms", shop.history()?.longest_outage(started));

    let started = now();
    shop.pm(&["node", "drain", &node]).await?;

    assert_eq!(shop.pair_where(|pair| pair.0 != standby && pair.1 != standby).await?.0, primary);
    println!("drain: {} ms", shop.history()?.longest_outage(started));
    shop.cluster.wait_for_exactly("db.shop", 2, &[standby]).await?;
    shop.pm(&["node", "undrain", &node]).await.map(drop)
}

/// Stops all agents, and then freezes the standby's machine.
async fn lose_pacemakers_and_standby(shop: &mut Shop) -> Result<()> {
    let (primary, standby) = shop.synced_pair().await?;
    for machine in 1..=3 {
        shop.cluster.end_agent(machine).await?;
    }
    lasts(LEASES_END).await;
    shop.wait_for_new_writes().await?;

    shop.inject(standby, Fault::Frozen).await?;
    lasts(LEASES_END).await;
    let stopped_at = now();
    let reason = shop.cluster.pm(&["why", "shop"]).await?.failure()?.stderr;
    assert!(reason.contains("pm service force-primary"), "{reason}");
    assert_eq!(shop.history()?.writes_since(stopped_at), 0);

    let force = ["service", "force-primary", "db.shop", "--yes"];
    shop.cluster.run_on(standby, "pm", &force).await?.failure()?;
    shop.cluster.run_on(primary, "pm", &force).await?.success()?;
    shop.wait_for_new_writes().await?;

    shop.repair()?;
    for machine in 1..=3 {
        shop.cluster.start_agent(machine)?;
    }
    shop.cluster.wait_all_joined().await?;
    wait_for_log_line(shop, "stopped serving").await?;
    assert_eq!(shop.synced_pair().await?, (primary, standby));
    Ok(())
}

#[tokio::test]
async fn standby_is_added_takes_over_and_is_removed_without_losing_a_write() -> Result<()> {
    let mut shop = Shop::start(false).await?;

    let url = add_standby(&shop).await?;
    split_brain(&mut shop, &url).await?;
    move_and_drain(&shop).await?;
    lose_pacemakers_and_standby(&mut shop).await?;

    let started = shop.sql("SELECT pg_postmaster_start_time()").await?;
    shop.pm(&["service", "standby", "shop", "--off"]).await?;
    shop.cluster.wait_for_exactly("db.shop", 1, &[]).await?;

    assert_eq!(shop.sql("SELECT pg_postmaster_start_time()").await?, started);
    let current_release = shop.cluster.application("shop").await?.current.context("it has a version")?;
    assert_eq!(current_release.0, 2, "no failover needs a release");
    shop.finish().await
}

#[tokio::test]
async fn direct_connections_to_a_frozen_primary_are_cut_by_the_failover() -> Result<()> {
    let shop = Shop::start(true).await?;
    let (primary, _) = shop.synced_pair().await?;
    let direct_connections = || async {
        let filter = ["-Htn", "state", "established", "dst", "198.19.0.0/16"];
        let listed = shop.cluster.run_on(primary, "ss", &filter).await.ok()?;
        Some(listed.stdout.lines().count())
    };

    let processes = shop.cluster.network.processes(primary)?;
    let supervisor = processes
        .iter()
        .find(|process| process.command_line().starts_with("pm default/db.shop server"))
        .context("the primary has a supervisor")?;
    eventually("the instance next to it has no relay", || async {
        direct_connections().await.filter(|count| *count > 0)
    })
    .await?;

    supervisor.pause();
    let cut =
        eventually("its connection is cut", || async { direct_connections().await.filter(|count| *count == 0) }).await;
    let counted = shop.wait_for_new_writes().await;
    supervisor.resume();

    cut.and(counted)?;
    shop.finish().await
}

/// Causes faults, lets them last until the database serves or `limit` is over, and prints the outage.
async fn measure(shop: &mut Shop, name: &str, faults: &[(u8, Fault)], limit: Option<Duration>) -> Result<()> {
    let started = now();
    for (machine, fault) in faults {
        shop.inject(*machine, *fault).await?;
    }
    lasts(limit.unwrap_or(LEASES_END)).await;
    if limit.is_none() {
        shop.wait_for_new_writes().await.context(name.to_owned())?;
    }

    shop.repair()?;
    shop.wait_for_new_writes().await?;
    shop.cluster.wait_all_joined().await?;
    shop.synced_pair().await?;

    println!("{name}: {} ms", shop.history()?.longest_outage(started));
    shop.history()?.check().context(name.to_owned()).map(drop)
}

mod gate {
    use super::*;

    /// Cuts the power of the primary's machine, which stays off until the application writes again.
    async fn standby_takes_over(shop: &mut Shop) -> Result<()> {
        let (primary, standby) = shop.synced_pair().await?;

        shop.inject(primary, Fault::PowerCut).await?;
        shop.wait_for_new_writes().await?;
        shop.repair()?;

        shop.pair_where(|(new_primary, _)| new_primary == standby).await?;
        shop.history()?.check().context("after the takeover").map(drop)
    }

    /// Each sequence has two or three faults, which overlap and last up to five seconds. `PM_TEST_SEED` is the seed of
    /// the first sequence.
    #[tokio::test]
    async fn takeover_and_random_sequences_of_faults_lose_no_write() -> Result<()> {
        let mut shop = Shop::start(true).await?;
        standby_takes_over(&mut shop).await?;

        let first_seed = number_in("PM_TEST_SEED")?.unwrap_or(1);

        // Both times outlast a lease.
        let longest_ms = if Tier::current() == Tier::Soak { 5_000 } else { 3_500 };
        let count: u64 = rounds(2, 3, 200);

        for seed in first_seed..first_seed + count {
            let (primary, standby) = shop.synced_pair().await?;
            let mut random = fastrand::Rng::with_seed(seed);
            let started = now();
            print!("seed {seed}, primary {primary}, standby {standby}:");
            for _ in 0..random.u8(2..=3) {
                let machine = [primary, primary, standby, standby, 6 - primary - standby][random.usize(..5)];
                let network_faults = [Fault::NoLeader, Fault::PartedFrom(machine % 3 + 1)];
                let fault = random.choice([&FAULTS[..], &network_faults].concat()).context("there are faults")?;
                let duration_ms = [100, 500, 1_000, longest_ms][random.usize(..4)];
                print!(" {fault:?} on {machine} for {duration_ms} ms;");
                shop.inject(machine, fault).await?;
                lasts(Duration::from_millis(duration_ms)).await;
            }
            shop.repair()?;
            shop.wait_for_new_writes().await.with_context(|| format!("seed {seed}"))?;

            let history = shop.history()?;
            println!(" outage {} ms", history.longest_outage(started));
            history.check().with_context(|| format!("seed {seed}"))?;
        }
        shop.synced_pair().await?;
        shop.finish().await
    }
}

mod soak {
    use super::*;

    /// Prints the table in `docs/development/performance.md`.
    #[tokio::test]
    async fn each_fault_causes_only_a_short_outage() -> Result<()> {
        let mut shop = Shop::start(true).await?;

        for fault in FAULTS {
            // After a failover in the first round, the last round hits the other machine.
            for role in ["primary", "standby", "primary"] {
                let (primary, standby) = shop.synced_pair().await?;
                let machine = if role == "primary" { primary } else { standby };
                measure(&mut shop, &format!("{fault:?}, {role}"), &[(machine, fault)], None).await?;
            }
        }

        let (primary, standby) = shop.synced_pair().await?;
        measure(&mut shop, "parted", &[(primary, Fault::PartedFrom(standby))], None).await?;
        measure(&mut shop, "no leader", &[(primary, Fault::NoLeader)], None).await?;

        for role in ["primary", "standby"] {
            let (primary, standby) = shop.synced_pair().await?;
            let dead = if role == "primary" { primary } else { standby };
            let faults = [(dead, Fault::NoLeader), (dead, Fault::PowerCut)];
            measure(&mut shop, &format!("no leader and no {role} for 10 s"), &faults, Some(2 * LEASES_END)).await?;
        }

        // The primary's machine stays off until the third machine has a standby.
        let (primary, standby) = shop.synced_pair().await?;
        shop.inject(primary, Fault::PowerCut).await?;
        let pair = shop.pair_where(|(new_primary, _)| new_primary == standby).await?;
        shop.repair()?;

        assert_eq!(pair, (standby, 6 - primary - standby));
        shop.cluster.wait_all_joined().await?;
        shop.cluster.wait_for_exactly("db.shop", 2, &[primary]).await?;
        shop.finish().await
    }

    #[tokio::test]
    async fn rows_and_standby_survive_stopping_deleting_and_publishing() -> Result<()> {
        let shop = Shop::start(true).await?;
        let pm = async |line: &str| {
            let words: Vec<&str> = line.split(' ').collect();
            shop.pm(&words).await.context(line.to_owned())
        };
        shop.sql("CREATE TABLE answers AS SELECT 42").await?;

        for (change, undo) in [("stop shop", "start shop"), ("delete shop --yes", "undelete shop")] {
            pm(change).await?;
            pm(undo).await?;
            shop.synced_pair().await?;
            shop.wait_for_new_writes().await?;
            assert_eq!(shop.sql("TABLE answers").await?, "42", "{undo}");
        }
        pm("workspace create live").await?;
        pm("publish shop --to live --with-data --yes").await?;

        let query = "psql \"$DATABASE_URL\" -qAtc 'TABLE answers'";
        let run = ["--workspace", "live", "run", "shop", "--", "sh", "-c", query];
        assert_eq!(shop.pm(&run).await?.trim(), "42");
        eventually("the copy has a standby", || async {
            pm("--workspace live service show shop").await.ok()?.find("is in sync")
        })
        .await?;
        shop.cluster.mark_passed();
        Ok(())
    }
}

#[tokio::test]
async fn minor_update_and_restart_replace_both_servers_and_lose_no_write() -> Result<()> {
    let shop = Shop::start(true).await?;
    let update: &[&str] = &["service", "upgrade", "shop", "db", "--yes"];

    for arguments in [update, &["service", "restart", "shop", "db"], update] {
        let (primary, standby) = shop.synced_pair().await?;
        let before = shop.cluster.instances("db.shop").await?;
        shop.pm(arguments).await?;
        shop.wait_for_new_writes().await?;

        let after = shop.cluster.instances("db.shop").await?;
        assert_eq!(shop.synced_pair().await?, (standby, primary));
        assert_eq!(after.len(), 2);
        assert!(after.iter().all(|new| before.iter().all(|old| old.id != new.id)));
    }
    shop.finish().await
}
