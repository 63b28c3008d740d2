//! `pm mcp`, as the official client for Python uses it.

use anyhow::{Result, ensure};
use integration::{DevProcess, TestApp, pm_program};
use testing::{need, require};
use tokio::process::Command;

use super::protect;
use crate::support::{body, deploy};

/// Runs a script that uses the client, and fails if the script does.
async fn run_agent(dev: &DevProcess, script: &str, project: &TestApp) -> Result<()> {
    let output = Command::new(need::MCP_CLIENT.path())
        .args(["-c", script])
        .arg(pm_program()?)
        .arg(project.argument()?)
        .env("XDG_CONFIG_HOME", dev.config_home())
        .output()
        .await?;
    let errors = String::from_utf8_lossy(&output.stderr);
    ensure!(output.status.success(), "{errors}");
    Ok(())
}

#[tokio::test]
async fn agent_fixes_a_broken_project_and_cannot_delete_a_protected_one() -> Result<()> {
    require(&[need::BUSYBOX]);
    let dev = DevProcess::start().await?;
    deploy(&dev, &TestApp::command("shop", "busybox httpd -f -p %(port)d")?).await?;
    protect(&dev, "shop").await?;
    let blog = TestApp::command("blog", "sh start")?;
    blog.file("index.html", "fixed")?;
    blog.file(
        "start",
        "echo \"key: $API_KEY\"; test \"$API_KEY\" || { echo API_KEY is missing; exit 1; }; \
         exec busybox httpd -f -p $PORT",
    )?;

    run_agent(&dev, include_str!("agent.py"), &blog).await?;

    assert_eq!(body(&dev, "blog").await?, "fixed");
    assert!(dev.application("shop").await?.current.is_some());
    assert!(dev.get("paasmaker.localhost", "/llms.txt").await?.text().contains("# Protecting an application"));
    dev.mark_passed();
    Ok(())
}

/// B17, B18, X13
#[tokio::test]
async fn agent_gets_usable_answers_about_thirty_applications() -> Result<()> {
    require(&[need::BUSYBOX, need::MCP_CLIENT]);
    let dev = DevProcess::start().await?;
    for number in 0..30 {
        let site = TestApp::command(&format!("site-{number}"), "busybox httpd -f -p %(port)d")?;
        deploy(&dev, &site).await?;
    }
    protect(&dev, "site-0").await?;
    let slow = TestApp::command("slow", "busybox tail -f /dev/null")?;

    run_agent(&dev, include_str!("busy_agent.py"), &slow).await?;

    assert!(dev.application("slow").await?.current.is_none());
    dev.mark_passed();
    Ok(())
}
