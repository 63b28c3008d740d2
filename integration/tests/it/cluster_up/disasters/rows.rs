//! The applications of the table. Each stores numbers, and the test remembers the acknowledged numbers.

use std::cell::{Cell, RefCell};
use std::collections::BTreeSet;
use std::fs;
use std::net::SocketAddr;
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use common::api::applications::ServiceView;
use common::time::Timestamp;
use integration::{Connection, eventually, lasts};
use node::tls::wall_clock;
use serde_json::{Value, json};

use crate::cluster_up::servers::Computer;

/// The time between two writes of an application during an event.
const WRITE_INTERVAL: Duration = Duration::from_millis(400);

/// A kind of application.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Row {
    Plain,
    Network,
    Standby,
    Files,
    Image,
    Mariadb,
    Redis,
    Sleeper,
    /// In WAL mode, with a writer that never rests, and a standby.
    Sqlite,
}

/// Where an application stores its numbers.
struct Storage {
    /// The name of the service.
    service: &'static str,
    /// The case in `numbers.sh`.
    kind: &'static str,
}

impl Row {
    const fn storage(self) -> Storage {
        match self {
            Self::Plain | Self::Network | Self::Standby => Storage { service: "db", kind: "postgres" },
            Self::Files | Self::Sleeper => Storage { service: "kept", kind: "files" },
            Self::Sqlite => Storage { service: "kept", kind: "sqlite" },
            Self::Image => Storage { service: "image-volumes", kind: "volume" },
            Self::Mariadb => Storage { service: "db", kind: "mysql" },
            Self::Redis => Storage { service: "db", kind: "redis" },
        }
    }

    fn manifest(self, name: &str) -> Value {
        let mut manifest = json!({ "manifest": { "format": 1 }, "application": { "name": name } });
        let mut web = json!({ "name": "web", "hostnames": [format!("{name}.test")], "stop": { "signal": "KILL" } });
        let mut plugin = "shell";
        let mut parameters = json!({ "launch_command": "sh start" });

        let Storage { service, kind } = self.storage();
        match kind {
            "files" | "sqlite" => manifest["application"]["keep"] = json!(["uploads"]),
            "volume" => {
                plugin = "image";
                parameters = json!({ "build": {}, "volumes": ["/srv"] });
            }
            _ => {
                let env = json!({
                    "SERVER": "{hostname}", "SERVER_AT": "{port}", "ACCOUNT": "{username}", "SECRET": "{password}"
                });
                manifest["services"] =
                    json!([{ "name": service, "plugin": format!("paasmaker.service.{kind}"), "env": env }]);
            }
        }

        match self {
            Self::Network => web["port"] = 8080.into(),
            Self::Standby => manifest["services"][0]["standby"] = true.into(),
            Self::Sleeper => web["sleep"] = "5s".into(),
            Self::Sqlite => manifest["application"]["standby"] = true.into(),
            Self::Plain | Self::Files | Self::Image | Self::Mariadb | Self::Redis => {}
        }

        web["runtime"] =
            json!({ "plugin": format!("paasmaker.runtime.{plugin}"), "version": 1, "parameters": parameters });
        manifest["instances"] = json!([web]);
        manifest
    }
}

/// A deployed application.
pub(super) struct Counter {
    pub(super) computer: Computer,
    pub(super) row: Row,
    pub(super) name: String,
    /// The application and its service, as command-line arguments.
    pub(super) target: String,
    pub(super) router: Cell<SocketAddr>,
    pub(super) acknowledged: RefCell<BTreeSet<u32>>,
    /// The acknowledged numbers that the last takeover has given up.
    pub(super) lost: RefCell<BTreeSet<u32>>,
    /// The number of holes that restores have left in its archive.
    pub(super) archive_holes: Cell<usize>,
    /// When each number was acknowledged.
    times: RefCell<Vec<(Timestamp, u32)>>,
    last: Cell<u32>,
}

impl Counter {
    pub(super) async fn deploy((computer, router): (&Computer, SocketAddr), row: Row, suffix: &str) -> Result<Self> {
        let name = format!("{row:?}{suffix}").to_lowercase();
        let Storage { service, kind } = row.storage();

        let project = computer.0.join(&name);
        fs::create_dir_all(project.join("cgi-bin"))?;
        for (file, text) in [
            ("manifest.yml", row.manifest(&name).to_string().as_str()),
            ("store", kind),
            ("start", include_str!("start.sh")),
            ("cgi-bin/numbers", include_str!("numbers.sh")),
            ("prepare", if row == Row::Image { include_str!("image.sh") } else { "" }),
        ] {
            fs::write(project.join(file), text)?;
        }

        computer.run(&format!("cd {name}; chmod +x cgi-bin/*; bash prepare; pm deploy")).await?;
        Ok(Self {
            computer: computer.clone(),
            row,
            target: format!("{name} {service}"),
            name,
            router: router.into(),
            acknowledged: RefCell::default(),
            lost: RefCell::default(),
            times: RefCell::default(),
            archive_holes: Cell::default(),
            last: Cell::default(),
        })
    }

    /// Runs a verb of `pm service` on the application's service.
    pub(super) async fn service(&self, verb: &str) -> Result<String> {
        self.computer.run(&format!("pm service {verb} {}", self.target)).await
    }

    /// Waits until the application's service reaches a state.
    pub(super) async fn until(&self, state: &str, is_reached: impl Fn(&ServiceView) -> bool) -> Result<()> {
        eventually(state, async || {
            lasts(Duration::from_secs(2)).await;
            serde_json::from_str(&self.service("show --format json").await.ok()?).ok().filter(&is_reached)
        })
        .await
        .map(drop)
    }

    async fn request(&self, query: &str) -> Result<String> {
        let mut connection = Connection::open(self.router.get()).await?;
        let response = connection.get(&format!("{}.test", self.name), &format!("/cgi-bin/numbers?{query}")).await?;
        ensure!(response.status == 200, "{}: {}", response.status, response.text());
        Ok(response.text())
    }

    async fn try_write(&self) -> Result<u32> {
        self.last.update(|last| last + 1);
        let number = self.last.get();
        self.request(&number.to_string()).await?;
        self.acknowledged.borrow_mut().insert(number);
        self.times.borrow_mut().push((wall_clock(), number));
        Ok(number)
    }

    /// The last number that was acknowledged by a time.
    pub(super) fn last_before(&self, time: Timestamp) -> u32 {
        self.times.borrow().iter().rfind(|(at, _)| *at <= time).map_or(0, |(_, number)| *number)
    }

    /// Waits until the application's asynchronous standby has all writes so far.
    pub(super) async fn await_copy(&self) -> Result<()> {
        let now = Some(wall_clock());
        self.until("its standby has a new copy", |service| {
            service.standby.as_ref().is_some_and(|standby| standby.at > now)
        })
        .await
    }

    /// Stores another number, and returns it.
    pub(super) async fn write(&self) -> Result<u32> {
        match eventually("it stores a number", async || self.try_write().await.ok()).await {
            Ok(number) => Ok(number),
            // The error of one more attempt explains more than the timeout.
            Err(_) => self.try_write().await.context("storing a number"),
        }
    }

    /// Stores numbers during an event. Some of these writes may fail.
    pub(super) async fn while_writing<T>(&self, event: impl Future<Output = T>) -> T {
        let is_done = Cell::new(false);
        let writes = async {
            while !is_done.get() && self.row != Row::Sleeper {
                // A write that fails is not recorded as acknowledged, so it may be missing later.
                drop(self.try_write().await);
                lasts(WRITE_INTERVAL).await;
            }
        };
        let event = async {
            let outcome = event.await;
            is_done.set(true);
            outcome
        };

        tokio::join!(event, writes).0
    }

    /// Checks that the application accepts writes, and has all acknowledged numbers up to `last`. Returns the stored
    /// numbers.
    pub(super) async fn has_all_up_to(&self, last: u32) -> Result<BTreeSet<u32>> {
        self.write().await?;
        let listed = eventually("it lists its numbers", async || self.request("").await.ok()).await?;
        let stored = listed.lines().map(str::parse).collect::<Result<BTreeSet<u32>, _>>()?;

        let missing: Vec<u32> =
            self.acknowledged.borrow().range(..=last).filter(|number| !stored.contains(number)).copied().collect();
        ensure!(missing.is_empty(), "it has lost {missing:?}");
        Ok(stored)
    }
}

/// Runs the command in a message that begins with these words. If the command asks for a confirmation, runs the command
/// that it prints.
pub(super) async fn run_suggested(computer: &Computer, message: &str, words: &str) -> Result<String> {
    let find_command = |text: &str| {
        text.find(words)
            .and_then(|start| text.get(start..))
            .and_then(|rest| rest.split(['`', '\n']).next())
            .map(str::to_owned)
            .with_context(|| format!("`{words}` is missing in:\n{text}"))
    };

    let first_attempt = computer.try_run(&find_command(message)?).await?;
    if first_attempt.code == Some(0) {
        return Ok(first_attempt.stderr + &first_attempt.stdout);
    }
    computer.run(&find_command(&first_attempt.stderr)?).await
}
