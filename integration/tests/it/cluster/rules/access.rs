//! Addresses, passwords and the login.

use anyhow::{Context as _, Result};
use integration::eventually;
use reqwest::Client;
use serde_json::{Value, json};

use super::{ROUTERS, Shop, application, cookie, echoed, header, status};

const PASSWORD: &str = "sésame: ouvre-toi";

#[tokio::test]
async fn routers_admit_only_authorized_visitors_even_without_pacemakers() -> Result<()> {
    let mut shop = Shop::start().await?;
    shop.cluster.deploy(&application("shop", &[("http", json!({"name": "web"}))])?).await?;

    shop.pm("access allow shop 127.0.0.0/8").await?;
    for router in ROUTERS {
        assert_eq!(status(shop.get(router, "/").header("x-forwarded-for", "127.0.0.1")).await?, 403);
    }

    shop.pm(&format!("access allow shop ::1,{}/24 --yes", shop.cluster.network.observer())).await?;
    shop.pm_with("access password shop customer", PASSWORD).await?;
    password_is_needed(&shop).await?;

    shop.pm("access login shop on").await?;
    shop.pm("access password shop customer --remove").await?;
    login_is_needed(&shop).await?;

    shop.pm_with("access password shop customer", PASSWORD).await?;
    shop.cluster.kill_agents(&[1, 3])?;
    shop.cluster.start_agent(3)?;
    password_is_needed(&shop).await?;

    for router in ROUTERS {
        let guess = || async {
            let request = shop.get(router, "/").basic_auth("customer", Some("guess"));
            status(request).await.ok().filter(|status| *status == 429)
        };
        eventually("guesses are limited", guess).await?;
    }
    shop.cluster.mark_passed();
    Ok(())
}

#[tokio::test]
async fn neither_an_older_release_nor_a_published_copy_is_a_way_around_access_rules() -> Result<()> {
    let shop = Shop::start().await?;
    let mut web = application("shop", &[("http", json!({"name": "web"}))])?;
    // Only a release that still runs has a hostname of its own.
    shop.cluster.deploy(web.set("/application/keep_warm", true.into())?).await?;
    let host = shop.cluster.host("shop");
    let get = |router, host: String| shop.client.get(shop.url(router, "/")).header("host", host);

    for (access, refusal) in [(json!({"login": "people"}), 401), (json!({"networks": "::1"}), 403)] {
        shop.cluster.deploy(web.set("/instances/0/access", access)?).await?;
        for router in ROUTERS {
            assert_eq!(status(shop.get(router, "/")).await?, refusal);
            assert_eq!(status(get(router, format!("1.{host}"))).await?, refusal);
        }
        shop.pm("rollback shop --yes").await?;
        shop.wait_for_status("/", 200).await?;
    }

    shop.pm_with("access password shop customer", PASSWORD).await?;
    shop.pm("workspace create live").await?;
    shop.pm("publish shop --to live --yes").await?;
    for router in ROUTERS {
        let copy = || get(router, host.replace(".default.", ".live."));
        assert_eq!(status(copy()).await?, 401);
        assert_eq!(status(copy().basic_auth("customer", Some(PASSWORD))).await?, 200);
    }
    shop.cluster.mark_passed();
    Ok(())
}

async fn password_is_needed(shop: &Shop) -> Result<()> {
    shop.wait_for_status("/", 401).await?;
    for router in ROUTERS {
        let refusal = shop.get(router, "/").basic_auth("other", Some(PASSWORD)).send().await?;
        assert!(header(&refusal, "www-authenticate")?.starts_with("Basic "));
        let versioned =
            shop.client.get(shop.url(router, "/")).header("host", format!("1.{}", shop.cluster.host("shop")));
        assert_eq!(status(versioned).await?, 401);

        let cached = shop
            .get(router, "/text?cache-control=public,max-age=9,s-maxage=9")
            .basic_auth("customer", Some(PASSWORD))
            .send()
            .await?;
        assert_eq!(header(&cached, "cache-control")?, "private, max-age=9");

        let authorized = shop.get(router, "/").basic_auth("customer", Some(PASSWORD));
        let received =
            echoed(authorized.header("x-forwarded-user", "admin").header("x_forwarded_user", "admin")).await?;
        assert_eq!(received["x-forwarded-user"], "customer");
        assert!(received["x_forwarded_user"].is_null() && received["authorization"].is_null(), "{received}");
    }
    Ok(())
}

/// Invites the user `tester`, and returns the cookie of its session at the console.
async fn sign_in(shop: &Shop, client: &Client, port: u16) -> Result<String> {
    let invited: Value =
        serde_json::from_str(&shop.pm("user invite tester --role viewer --whole-cluster --format json").await?)?;
    let invitation = invited["invitation"].as_str().context("there is an invitation")?;
    let form = client
        .post(format!("https://{}:{port}/invitation", shop.console()))
        .header("sec-fetch-site", "same-origin")
        .header("content-type", "application/x-www-form-urlencoded")
        .body(format!("invitation={invitation}&password=four+green+words&again=four+green+words"));
    cookie(&form.send().await?)
}

/// The login begins at one router, and ends at the other.
async fn login_is_needed(shop: &Shop) -> Result<()> {
    let (_, clients) = shop.with_https().await?;
    let port = shop.cluster.https(ROUTERS[0]).port();
    let page = format!("https://{}:{port}/orders?page=2", shop.cluster.host("shop"));
    let console_cookie = sign_in(shop, &clients[0], port).await?;
    let console = |url: &str| clients[0].get(url).header("cookie", &console_cookie);

    let challenge = clients[0].get(&page).header("accept", "text/html").send().await?;
    let enter_url = header(&challenge, "location")?;
    let state = cookie(&challenge)?;
    for forged_url in [enter_url.replace("web.shop", "web.other"), enter_url.replace(&format!("%3A{port}"), "%3A5222")]
    {
        assert_eq!(status(console(&forged_url)).await?, 404);
    }

    let entered = console(enter_url).send().await?;
    let ticket = header(&entered, "refresh")?.trim_start_matches("0; url=");
    assert_eq!(status(clients[1].get(ticket).header("cookie", format!("{state}0"))).await?, 403);
    let callback = clients[1].get(ticket).header("cookie", state).send().await?;
    assert_eq!(header(&callback, "location")?, page);

    let session = cookie(&callback)?;
    for client in &clients {
        let received = echoed(client.get(&page).header("cookie", &session)).await?;
        assert!(received["x-forwarded-user"] == "tester" && received["cookie"].is_null(), "{received}");
    }

    shop.pm("user role tester none").await?;
    for client in &clients {
        let poll = || async {
            status(client.get(&page).header("cookie", &session)).await.ok().filter(|status| *status == 401)
        };
        eventually("the session has ended", poll).await?;
    }
    assert!(console(enter_url).send().await?.status().is_client_error());
    Ok(())
}
