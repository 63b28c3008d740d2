//! Each kind of transfer of `pm`, with a slow, a paused and a dead peer. The limit on silence is shortened, so that a
//! pause of some seconds is far beyond it.

mod link;

use std::fs::{self, File};
use std::process::Stdio;
use std::time::Duration;

use anyhow::{Context as _, Result};
use futures_util::future::try_join_all;
use integration::{DevOptions, DevProcess, PmOutput, TestApp, default_timeout, eventually, pm_program};
use serde_json::Value;
use testing::{need, require};
use tokio::io::{AsyncBufReadExt as _, BufReader};
use tokio::process::{Child, Command};
use tokio::time::timeout;

use self::link::{Link, LinkFault};
use crate::support::deploy;

const INTERVALS: &str = "peer_silence=2000";
const PAUSE: Duration = Duration::from_secs(7);
/// Each transfer has this many lines of about 400 bytes, which is more than the buffers on its way can hold.
const LINES: usize = 10_000;
/// The text that each of these lines has.
const MARK: &str = "xxxxxxxx";

/// A kind of transfer.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Transfer {
    LastLines,
    LogSearch,
    Export,
    Import,
    Tunnel,
    CommandOutput,
    CommandInput,
}

const TRANSFERS: [Transfer; 7] = [
    Transfer::LastLines,
    Transfer::LogSearch,
    Transfer::Export,
    Transfer::Import,
    Transfer::Tunnel,
    Transfer::CommandOutput,
    Transfer::CommandInput,
];

/// A cluster whose application `shop` has the lines in its log, in a file, and in the table `orders`.
struct Shop {
    dev: DevProcess,
    token: String,
    /// The shortened limits of the cluster and of `pm`.
    intervals: &'static str,
}

/// One attempt at all transfers.
#[derive(Clone, Copy)]
struct Round<'a> {
    shop: &'a Shop,
    url: &'a str,
    /// How long the receiver of each transfer reads nothing.
    pause: Duration,
}

impl Shop {
    async fn start(intervals: &'static str) -> Result<Self> {
        let dev = DevProcess::start_with(DevOptions { intervals, ..DevOptions::default() }).await?;
        // The log has the lines once, because only the second release has a database.
        let script = r#"test -z "$DATABASE_URL" || cat lines; exec python3 -m http.server %(port)d"#;
        let application = TestApp::command("shop", &format!("sh -c '{script}'"))?;
        application.file("lines", &lines())?;
        deploy(&dev, &application).await?;
        dev.pm(&["service", "create", "shop", "db", "--plugin", "postgres"]).await?.success()?;

        let secrets: Value = serde_json::from_slice(&fs::read(dev.data().join("secrets.json"))?)?;
        let token = secrets["administrator_token"].as_str().context("there is a token")?.to_owned();
        let shop = Self { dev, token, intervals };
        shop.query(&format!("CREATE TABLE orders AS SELECT repeat('x', 400) FROM generate_series(1, {LINES})")).await?;
        Ok(shop)
    }

    async fn query(&self, sql: &str) -> Result<String> {
        let command = ["run", "shop", "--", "sh", "-c", r#"psql "$DATABASE_URL" -Atc "$0""#, sql];
        Ok(self.dev.pm(&command).await?.success()?.stdout.trim().to_owned())
    }

    /// Runs all transfers with this pause, and checks that each of them is complete.
    async fn check_complete(&self, url: &str, pause: Duration) -> Result<()> {
        for (transfer, output) in (Round { shop: self, url, pause }).run().await? {
            assert_eq!(output.code, Some(0), "{transfer:?}: {}", output.stderr);
            let count = match transfer {
                Transfer::Import => self.query("SELECT count(*) FROM notes").await?.parse()?,
                Transfer::CommandInput => output.stdout.trim().parse()?,
                _ => output.stdout.lines().filter(|line| line.contains(MARK)).count(),
            };
            assert_eq!(count, LINES, "{transfer:?}");
        }

        self.query("DROP TABLE notes").await?;
        Ok(())
    }
}

impl Round<'_> {
    async fn run(self) -> Result<Vec<(Transfer, PmOutput)>> {
        let (mut tunnel, database) = self.open_tunnel().await?;

        let outputs = try_join_all(TRANSFERS.map(async |transfer| {
            let child = self.command(transfer, &database)?.spawn()?;
            host::delay(self.pause).await;
            let output = timeout(default_timeout(), child.wait_with_output()).await;
            anyhow::Ok((transfer, PmOutput::from(output.with_context(|| format!("{transfer:?} ends"))??)))
        }));
        let mut outputs = outputs.await?;

        tunnel.start_kill()?;
        let tunnel_errors = PmOutput::from(tunnel.wait_with_output().await?).stderr;
        for (_, output) in outputs.iter_mut().filter(|(transfer, _)| *transfer == Transfer::Tunnel) {
            output.stderr.push_str(&tunnel_errors);
        }
        Ok(outputs)
    }

    /// The process of a tunnel, and the database's URL in it.
    async fn open_tunnel(self) -> Result<(Child, String)> {
        let mut tunnel = self.pm(&["service", "tunnel", "shop"])?.spawn()?;
        let output = tunnel.stdout.take().context("it has an output")?;
        let url = timeout(default_timeout(), BufReader::new(output).lines().next_line()).await??;
        Ok((tunnel, url.context("it prints a URL")?))
    }

    fn command(self, transfer: Transfer, database: &str) -> Result<Command> {
        let seconds = self.pause.as_secs();
        match transfer {
            Transfer::LastLines => self.pm(&["logs", "shop", "--lines", "20000"]),
            Transfer::LogSearch => self.pm(&["logs", "shop", "--grep", MARK]),
            Transfer::Export => self.pm(&["service", "export", "shop"]),
            Transfer::CommandOutput => self.pm(&["run", "shop", "--", "cat", "lines"]),
            Transfer::Import => {
                let table = "CREATE TABLE notes (note text);\nCOPY notes FROM stdin;";
                let dump = format!("SELECT pg_sleep({seconds});\n{table}\n{}\\.\n", lines());
                self.pm_with_input(&["service", "import", "shop", "--no-backup"], &dump)
            }
            Transfer::CommandInput => {
                let script = format!("sleep {seconds}; wc -l");
                self.pm_with_input(&["run", "shop", "--", "sh", "-c", &script], &lines())
            }
            Transfer::Tunnel => {
                let mut psql = piped(Command::new("psql"));
                psql.args([database, "--command", "COPY orders TO stdout"]);
                Ok(psql)
            }
        }
    }

    fn pm(self, arguments: &[&str]) -> Result<Command> {
        let mut command = piped(Command::new(pm_program()?));
        command
            .args(arguments)
            .env("XDG_CONFIG_HOME", self.shop.dev.config_home())
            .env("PM_URL", self.url)
            .env("PM_TOKEN", &self.shop.token)
            .env(host::INTERVALS_VARIABLE, self.shop.intervals);
        Ok(command)
    }

    fn pm_with_input(self, arguments: &[&str], input: &str) -> Result<Command> {
        let file = tempfile::NamedTempFile::new()?;
        fs::write(&file, input)?;

        let mut command = self.pm(arguments)?;
        command.stdin(File::open(&file)?);
        Ok(command)
    }
}

fn piped(mut command: Command) -> Command {
    command.stdin(Stdio::null()).stdout(Stdio::piped()).stderr(Stdio::piped()).kill_on_drop(true);
    command
}

fn lines() -> String {
    format!("{}\n", MARK.repeat(50)).repeat(LINES)
}

/// G7
#[tokio::test]
async fn transfers_survive_a_pause_and_a_slow_link_but_end_with_a_dead_peer() -> Result<()> {
    require(&[need::POSTGRES]);
    let shop = Shop::start(INTERVALS).await?;
    let api = shop.dev.api()?.trim_start_matches("http://").parse()?;

    shop.check_complete(shop.dev.api()?, PAUSE).await?;
    shop.check_complete(&router_url(&shop.dev)?, PAUSE).await?;
    let slow_link = Link::to(api, LinkFault::Slow).await?;
    shop.check_complete(&slow_link.url, Duration::ZERO).await?;

    let dying_link = Link::to(api, LinkFault::Dies).await?;
    for (transfer, output) in (Round { shop: &shop, url: &dying_link.url, pause: Duration::ZERO }).run().await? {
        assert_ne!(output.code, Some(0), "{transfer:?}");
        assert!(output.stderr.contains("the transfer broke off"), "{transfer:?}: {}", output.stderr);
        if transfer == Transfer::Export {
            assert!(output.stderr.contains("the data that was written is incomplete"), "{}", output.stderr);
            assert!(output.stdout.lines().last().is_some_and(|line| line.starts_with("INCOMPLETE EXPORT")));
        }
    }

    eventually("the cluster has ended the commands of the dead clients", || async {
        let status: Value = shop.dev.pm(&["status", "shop", "--format", "json"]).await.ok()?.json().ok()?;
        status.get("commands").is_none().then_some(())
    })
    .await?;
    assert_eq!(shop.query("SELECT count(*) FROM pg_tables WHERE tablename = 'notes'").await?, "0");
    shop.dev.mark_passed();
    Ok(())
}

/// The URL at which the router serves the API.
fn router_url(dev: &DevProcess) -> Result<String> {
    Ok(format!("http://paasmaker.localhost:{}", dev.router()?.port()))
}

mod soak {
    use super::*;

    /// Longer than a database waits for a reader by default, than the agent keeps an idle connection, and than the
    /// kernel keeps the data of a closed socket.
    const LONG_PAUSE: Duration = Duration::from_mins(6);

    #[tokio::test]
    async fn transfers_survive_a_long_pause_with_the_real_limits() -> Result<()> {
        require(&[need::POSTGRES]);
        let shop = Shop::start("").await?;

        shop.check_complete(shop.dev.api()?, LONG_PAUSE).await?;
        shop.check_complete(&router_url(&shop.dev)?, LONG_PAUSE).await?;

        shop.dev.mark_passed();
        Ok(())
    }
}
