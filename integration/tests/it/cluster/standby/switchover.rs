//! Planned switchovers under requests that each open their own connection.

use anyhow::{Result, ensure};
use integration::{Tally, TestApp};
use testing::rounds;

use super::shop::Shop;

/// The number of concurrent visitors: enough to keep a transaction open at all times.
pub(super) const VISITORS: usize = 4;
/// The number of requests before and after each switchover.
pub(super) const REQUESTS_AROUND: u64 = 20;

/// Runs a command of `pm` that makes the standby the primary, under requests through the standby's machine.
async fn switch_over(shop: &Shop, standby: u8, arguments: &[&str]) -> Result<Tally> {
    let load = shop.cluster.load(standby, "shop", VISITORS);
    load.wait_for(REQUESTS_AROUND).await?;

    shop.pm(arguments).await?;
    shop.pair_where(|(primary, _)| primary == standby).await?;
    load.wait_for(REQUESTS_AROUND).await?;

    let tally = load.stop().await;
    println!("pm {}: {} of {} requests failed", arguments.join(" "), tally.failed, tally.failed + tally.answered);
    Ok(tally)
}

#[tokio::test]
async fn planned_switchovers_fail_no_request_that_opens_its_own_connection() -> Result<()> {
    let application = TestApp::command("shop", "python3 orders.py %(port)d")?;
    application.file("orders.py", include_str!("orders.py"))?;
    let shop = Shop::start_with(application, true).await?;

    let mut tallies = Vec::new();
    let moves: u32 = rounds(1, 2, 5);
    for _ in 0..moves {
        let (_, standby) = shop.synced_pair().await?;
        let node = shop.cluster.node(standby)?.to_string();
        tallies.push(switch_over(&shop, standby, &["service", "move", "shop", "--to", &node]).await?);
    }
    let (primary, standby) = shop.synced_pair().await?;
    let node = shop.cluster.node(primary)?.to_string();
    tallies.push(switch_over(&shop, standby, &["node", "drain", &node]).await?);

    let answered: u64 = tallies.iter().map(|tally| tally.answered).sum();
    let failed: u64 = tallies.iter().map(|tally| tally.failed).sum();
    let rows: u64 = shop.sql("SELECT count(*) FROM writes").await?.parse()?;
    println!("{moves} moves and a drain: {failed} of {} requests failed; {rows} rows", failed + answered);
    tallies.iter().try_for_each(Tally::all_answered)?;
    ensure!(rows >= answered, "{answered} orders were acknowledged, but {rows} are stored");
    shop.cluster.mark_passed();
    Ok(())
}
