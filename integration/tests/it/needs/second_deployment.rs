//! Checks that our build cache and our Gunicorn command do not change how an application behaves.

use anyhow::Result;
use integration::{DevProcess, eventually};
use testing::{need, require};

use super::{assert_has, write};
use crate::support::body;

/// Hands each request to a thread that the import has started. That thread would keep a plain import from exiting.
const THREADED: &str = "import queue, threading
outbox, sent = queue.Queue(), []
def send():
    while True:
        sent.append(outbox.get())
threading.Thread(target=send).start()
def application(_, respond):
    outbox.put('mail')
    respond('200 OK', [])
    return [b'sent' if sent else b'waiting']
";

fn write_threaded(dev: &DevProcess, source: &str) -> Result<String> {
    write(dev, "shop", &[("requirements.txt", "gunicorn\n"), ("app.py", source), ("gunicorn.py", "workers = 1\n")])
}

async fn sends_its_mail(dev: &DevProcess) -> Result<()> {
    eventually("the thread has sent a mail", async || body(dev, "shop").await.ok().filter(|page| page == "sent"))
        .await
        .map(drop)
}

/// H1
#[tokio::test]
async fn postinstall_runs_once_in_each_build_also_with_cached_packages() -> Result<()> {
    require(&[need::NPM]);
    let dev = DevProcess::start().await?;
    let package = r#"{"scripts": {"postinstall": "sh generate.sh", "start": "node server.js"}}"#;
    let generate = "mkdir -p node_modules; cp schema node_modules/client; echo -n + >>runs";
    let server = "const read = require('fs').readFileSync;
        require('http').createServer((_, out) => \
        out.end(`${read('node_modules/client')}${read('runs')}`)).listen(process.env.PORT)";
    let lock = r#"{"lockfileVersion": 3, "packages": {"": {}}}"#;
    let files =
        [("package.json", package), ("package-lock.json", lock), ("generate.sh", generate), ("server.js", server)];
    let project = write(&dev, "shop", &files)?;

    for schema in ["first", "second", "third"] {
        write(&dev, "shop", &[("schema", schema)])?;
        let output = dev.pm(&["deploy", &project]).await?.success()?;

        assert_eq!(body(&dev, "shop").await?, format!("{schema}+"));
        assert_eq!(output.stderr.contains("node_modules is as it was"), schema != "first", "{output:?}");
    }

    // This script fails if it meets its own earlier result.
    write(
        &dev,
        "shop",
        &[("generate.sh", "set -e; set -C; mkdir -p node_modules; echo -n fourth >node_modules/client; : >>runs")],
    )?;
    dev.pm(&["deploy", &project]).await?.success()?;
    assert_eq!(body(&dev, "shop").await?, "fourth");
    dev.mark_passed();
    Ok(())
}

/// H4
#[tokio::test]
async fn gunicorn_workers_have_their_threads_and_a_broken_import_is_refused() -> Result<()> {
    require(&[need::VENV]);
    let dev = DevProcess::start().await?;
    let project = write_threaded(&dev, THREADED)?;
    dev.pm(&["deploy", &project]).await?.success()?;
    sends_its_mail(&dev).await?;

    // The delay is part of the test: without the import check, Gunicorn would listen while this import still runs.
    write_threaded(&dev, &format!("import time; time.sleep(1); import stripe\n{THREADED}"))?;
    let refused = dev.pm(&["deploy", &project]).await?.failure()?;
    assert_has(&refused.stderr, &["No module named 'stripe'"]);
    sends_its_mail(&dev).await?;
    dev.mark_passed();
    Ok(())
}
