//! `pm mcp`, as the official client for Python uses it.

use anyhow::{Result, ensure};
use integration::{DevProcess, TestApp, pm_program};
use testing::{need, require};
use tokio::process::Command;

use super::protect;
use crate::support::{body, deploy};

#[tokio::test]
async fn agent_fixes_a_broken_project_and_cannot_delete_a_protected_one() -> Result<()> {
    require(&[need::BUSYBOX]);
    let dev = DevProcess::start().await?;
    deploy(
        &dev,
        &TestApp::command("shop", "busybox httpd -f -p %(port)d")?,
    )
    .await?;
    protect(&dev, "shop").await?;
    let blog = TestApp::command("blog", "sh start")?;
    blog.file("index.html", "fixed")?;
    blog.file("start", "echo \"key: $API_KEY\"; test \"$API_KEY\" || { echo API_KEY is missing; exit 1; }; exec busybox httpd -f -p $PORT")?;

    let mut agent = Command::new(need::MCP_CLIENT.path());
    agent
        .args(["-c", include_str!("agent.py")])
        .arg(pm_program()?)
        .arg(blog.argument()?);
    let output = agent
        .env("XDG_CONFIG_HOME", dev.config_home())
        .output()
        .await?;

    ensure!(
        output.status.success(),
        "{}",
        String::from_utf8_lossy(&output.stderr)
    );
    assert_eq!(body(&dev, "blog").await?, "fixed");
    assert!(dev.application("shop").await?.current.is_some());
    assert!(
        dev.get("paasmaker.localhost", "/llms.txt")
            .await?
            .text()
            .contains("# Protecting an application")
    );
    dev.mark_passed();
    Ok(())
}
