//! Redirected domains, maintenance and error pages.

use std::time::{Duration, Instant};

use anyhow::Result;
use integration::eventually;
use reqwest::Method;
use serde_json::json;

use super::{ROUTERS, Shop, application, header, status};

#[tokio::test]
async fn rules_set_with_the_cli_apply_at_each_router_and_survive_a_rollback() -> Result<()> {
    let shop = Shop::start().await?;
    let mut web = application("shop", &[("http", json!({"name": "web"}))])?;
    shop.cluster.deploy(&web).await?;
    shop.cluster.deploy(web.set("/instances/0/redirects", json!("/old /new"))?).await?;
    shop.wait_for_status("/old", 301).await?;
    shop.pm("domain add shop shop.localhost --redirect-to www.shop.localhost").await?;
    shop.pm_with("error-page set shop -", "<h1>Sorry</h1>").await?;
    shop.pm_with("maintenance on shop --page - --retry-after 2m --allow ::1", "<h1>Bientôt</h1>").await?;

    shop.pm("rollback shop").await?;

    assert!(shop.pm("status shop").await?.contains("maintenance is on"));
    for router in ROUTERS {
        let response = shop.get(router, "/").send().await?;
        assert_eq!((response.status().as_u16(), header(&response, "retry-after")?), (503, "120"));
        assert_eq!(response.text().await?, "<h1>Bientôt</h1>");
        for (method, status) in [(Method::GET, 301), (Method::POST, 308)] {
            let request = shop.client.request(method, shop.url(router, "/a?b=1"));
            let response = request.header("host", "shop.localhost").send().await?;
            assert_eq!(
                (response.status().as_u16(), header(&response, "location")?),
                (status, "http://www.shop.localhost/a?b=1")
            );
        }
    }

    shop.pm(&format!("maintenance on shop --allow {}", shop.cluster.network.observer())).await?;
    shop.wait_for_status("/old", 200).await?;
    requests_are_held(&shop).await?;

    shop.pm("scale shop web=0").await?;
    for router in ROUTERS {
        eventually("the error has the custom page", || async {
            let response = shop.cluster.get(router, "shop", "/").await.ok()?;
            (response.status == 503 && response.text() == "<h1>Sorry</h1>").then_some(())
        })
        .await?;
    }
    shop.cluster.mark_passed();
    Ok(())
}

async fn requests_are_held(shop: &Shop) -> Result<()> {
    shop.pm("maintenance on shop --hold 300ms").await?;
    assert!(shop.pm("status").await?.contains("shop: maintenance is on"));
    for router in ROUTERS {
        let started = Instant::now();
        assert_eq!(status(shop.get(router, "/")).await?, 503);
        assert!(started.elapsed() >= Duration::from_millis(300));
    }

    shop.pm("maintenance on shop --hold 2m").await?;
    let pending = ROUTERS.map(|router| tokio::spawn(status(shop.get(router, "/"))));
    shop.pm("restart shop").await?;
    assert!(pending.iter().all(|request| !request.is_finished()));
    shop.pm("maintenance:off --app shop").await?;
    for request in pending {
        assert_eq!(request.await??, 200);
    }
    Ok(())
}
