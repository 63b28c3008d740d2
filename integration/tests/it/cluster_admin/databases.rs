//! The leader dies while it creates or removes a database.

use anyhow::{Context as _, Result, ensure};
use integration::eventually;
use testing::rounds;

use super::Admin;
use crate::databases::gate::Gate;
use crate::databases::servers;
use crate::databases::writer::query;
use crate::databases::{POSTGRES, application};

/// Each round lets this many more messages reach the server before the leader dies. The soak tier uses a step of 1.
const STEP: usize = 4;

/// Kills the leader, and starts it again.
async fn replace_leader(admin: &mut Admin) -> Result<()> {
    let leader =
        eventually("somebody leads", || async { admin.json(&["cluster", "status"]).await.ok()?["leader"].as_u64() })
            .await?;
    let machine = u16::try_from(leader)?;
    admin.kill_one(machine).await?;
    admin.start(machine)
}

async fn is_gone(admin: &Admin) -> Option<bool> {
    let status = admin.json(&["status"]).await.ok()?;
    Some(status.as_array()?.is_empty())
}

/// How many databases and how many roles a server has for applications.
async fn count(port: u16) -> Result<String> {
    let url = format!("postgres://admin@127.0.0.1:{port}/postgres?application_name=count");
    let statement = "SELECT (SELECT count(*) FROM pg_database WHERE datname LIKE 'shop%'), \
                 (SELECT count(*) FROM pg_roles WHERE rolname LIKE 'shop%')";
    query(&url, statement).await.context("the server counts")
}

#[tokio::test]
async fn leader_that_dies_at_any_step_leaves_one_database_or_none() -> Result<()> {
    let server = servers::postgres().await?;
    let gate = Gate::to(server.port).await?;
    let mut admin = Admin::with_three_pacemakers().await?;
    let port = gate.port;
    servers::offer(&admin.config(), POSTGRES, ("admin", port)).await?;
    let shop = application("shop", POSTGRES, "true")?;

    let step = STEP.div_ceil(rounds(1, 1, 50));
    let mut kills = 0;
    for messages in (1..).step_by(step) {
        gate.close_after(messages);
        let deploy = ["deploy", "--detach", "--yes", shop.argument()?];
        admin.pm(&deploy).await?.success()?;
        let was_created = eventually("the database is made, or its maker stopped", || async {
            let status = admin.json(&["status", "shop"]).await.ok()?;
            let is_created = !status["current"].is_null();
            (is_created || gate.is_closed()).then_some(is_created)
        })
        .await?;

        if !was_created {
            replace_leader(&mut admin).await?;
            kills += 1;
        }
        gate.open();
        eventually("the application runs", || async {
            let status = admin.json(&["status", "shop"]).await.ok()?;
            // The previous version may still be stopping.
            (!status["current"].is_null() && status["job"].is_null()).then_some(())
        })
        .await
        .with_context(|| admin.logs())?;
        assert_eq!(count(server.port).await?, "1|1", "after {messages} messages");

        gate.close_after(messages);
        admin.pm(&["delete", "shop", "--yes", "--detach", "--no-backup"]).await?.success()?;
        let was_removed = eventually("it is gone, or who removes it stopped", || async {
            let is_removed = is_gone(&admin).await?;
            (is_removed || gate.is_closed()).then_some(is_removed)
        })
        .await?;

        if !was_removed {
            replace_leader(&mut admin).await?;
            kills += 1;
        }
        gate.open();
        eventually("it is gone", || async { is_gone(&admin).await?.then_some(()) }).await?;
        assert_eq!(count(server.port).await?, "0|0", "after {messages} messages");

        if was_created && was_removed {
            break;
        }
    }

    println!("{kills} leaders died");
    ensure!(kills > 1, "no leader had to die");
    Ok(())
}
