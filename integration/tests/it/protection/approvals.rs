//! Commands that wait for an approver. Many send several requests, but one approval must be enough.

use anyhow::Result;
use common::api::NoQuery;
use common::api::protection::REQUESTS;

use super::{protect, shop_with_data, with_approval};
use crate::support::pm_line;

#[tokio::test]
async fn each_command_that_waits_succeeds_after_one_approval() -> Result<()> {
    let dev = shop_with_data().await?;
    protect(&dev, "shop").await?;
    pm_line(&dev, "service backup shop kept").await?;
    pm_line(&dev, "service create shop extra --plugin postgres").await?;
    pm_line(&dev, "workspace create other").await?;

    for line in [
        "service backup shop kept --delete 1 --yes",
        "service backup shop db --every 1d --keep 1",
        "service backup shop db --every off",
        "service detach shop extra --yes",
        "user role laura viewer --whole-cluster",
        "protect --approver laura",
        "cluster hostname apps.example.test",
        "cluster hostname --forget localhost",
        "cluster isolate open 192.0.2.1:80",
        "app publish shop --to other --with-data --yes",
        "app delete shop --yes",
    ] {
        with_approval(&dev, line).await?;
    }

    assert_eq!(dev.client()?.get(&REQUESTS, (), &NoQuery {}).await?, []);
    dev.mark_passed();
    Ok(())
}
