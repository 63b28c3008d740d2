//! Releases with a share of the visitors.

use anyhow::Result;
use futures_util::future::try_join_all;
use integration::eventually;
use serde_json::{Value, json};

use super::{ROUTERS, Shop, application, cookie, echoed, status};

#[tokio::test]
async fn weighted_release_gets_its_share_of_traffic_unless_it_regresses() -> Result<()> {
    let shop = Shop::start().await?;
    let mut web = application("shop", &[("http", json!({"name": "web", "env": {"RELEASE": "old"}}))])?;
    shop.cluster.deploy(&web).await?;
    web.set("/instances/0/env/RELEASE", json!("new"))?;
    shop.pm(&format!("deploy {} --no-promote", web.argument()?)).await?;

    visitors_keep_their_release(&shop).await?;
    for (path, figures) in [("/?fail=new", "requests failed, compared with 0 of"), ("/?slow=new", "95th percentile")] {
        shop.pm("release promote shop r2 --weight 50").await?;
        let reason = eventually("the release is rolled back", || async {
            try_join_all(ROUTERS.repeat(40).into_iter().map(|router| status(shop.get(router, path)))).await.ok()?;
            shop.pm("why shop").await.ok().filter(|reason| reason.contains("was rolled back"))
        })
        .await?;
        assert!(reason.contains(figures), "{reason}");
        wait_for_release(&shop, 0, "old").await?;
    }

    let loads = ROUTERS.map(|router| shop.cluster.load(router, "shop", 1));
    for (command, draw, release) in [
        ("release promote shop r2 --weight 50%", 0, "new"),
        ("rollback shop", 0, "old"),
        ("release promote shop r2 --weight 50%", 0, "new"),
        ("release promote shop r2", 99, "new"),
    ] {
        shop.pm(command).await?;
        wait_for_release(&shop, draw, release).await?;
    }

    for load in loads {
        load.stop().await.all_answered()?;
    }
    shop.cluster.mark_passed();
    Ok(())
}

/// Waits until a visitor whose cookie has the number `draw` gets `release` at both routers.
async fn wait_for_release(shop: &Shop, draw: u8, release: &str) -> Result<()> {
    for router in ROUTERS {
        eventually(&format!("visitor {draw} gets the {release} release"), || async {
            let request = shop.get(router, "/").header("cookie", format!("pm_router_release=r2.{draw}"));
            echoed(request).await.ok().filter(|received| received["release"] == release)
        })
        .await?;
    }
    Ok(())
}

async fn visitors_keep_their_release(shop: &Shop) -> Result<()> {
    shop.pm("release promote shop r2 --weight 20%").await?;
    wait_for_release(shop, 19, "new").await?;
    wait_for_release(shop, 20, "old").await?;

    let mut new_count = 0;
    for _ in 0..200 {
        let first = shop.get(ROUTERS[0], "/").send().await?;
        let again = echoed(shop.get(ROUTERS[1], "/").header("cookie", cookie(&first)?)).await?;
        assert_eq!(first.json::<Value>().await?["release"], again["release"]);
        new_count += u32::from(again["release"] == "new");
    }

    // 40 visitors are expected, and the range allows five standard deviations.
    assert!((12..=68).contains(&new_count), "{new_count}");
    Ok(())
}
