//! Three processes of etcd, or of pacemakers, and how to talk to them.

use std::collections::BTreeMap;
use std::fmt::Write as _;
use std::io::ErrorKind;
use std::net::{Ipv4Addr, TcpListener};
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};

use bytes::Bytes;
use common::time::Span;
use http::header::{AUTHORIZATION, CONTENT_TYPE, HOST};
use http_body_util::{BodyExt as _, Full};
use hyper::client::conn::http1;
use hyper_util::rt::TokioIo;
use pacemaker::{ClusterSettings, Config, WallClock};
use reqwest::RequestBuilder;
use serde_json::{Value, json};
use tokio_util::sync::CancellationToken;

use crate::Fallible;

const ADMINISTRATOR_TOKEN: &str = "administrator-token-0123456789abcdef";
const NODE_TOKEN: &str = "node-token-0123456789abcdef01234567890";
/// The number of idle connections that the client keeps for each host.
const IDLE_CONNECTIONS_MAX: usize = 1_000;
/// The size of the value in each write.
const VALUE_BYTES: usize = 256;
/// The delay before a refused request is tried again.
const TRY_INTERVAL: Duration = Duration::from_millis(5);
/// Tries before something counts as broken.
pub(crate) const TRIES: usize = 4_000;
/// How long one try may take.
const TRY_TIMEOUT: Duration = Duration::from_secs(5);
/// Long enough that the benchmark's nodes, which never report, are not given up during a measurement.
const NODE_TTL: Span = Span::seconds(3_600);

/// One pacemaker, in a process of its own.
pub(crate) async fn node(arguments: &[String]) -> Fallible<()> {
    let [member, port, directory] = arguments else {
        return Err("node MEMBER PORT DIRECTORY".into());
    };
    let member: u64 = member.parse()?;
    let listener = tokio::net::TcpListener::bind(format!("127.0.0.1:{port}")).await?;

    let config = Config {
        member,
        founder: member == 1,
        advertise: format!("127.0.0.1:{port}"),
        cluster: None,
        authority: None,
        tls: None,
        description: None,
        join_tokens: Vec::new(),
        node_key: key(member),
        data_dir: PathBuf::from(directory),
        cluster_hostname: "localhost".to_owned(),
        routers: common::public_url::RouterPorts::plain(4253),
        administrator_token: ADMINISTRATOR_TOKEN.to_owned(),
        node_token: NODE_TOKEN.to_owned(),
        settings: ClusterSettings { node_ttl: NODE_TTL, ..ClusterSettings::default() },
        wall_clock: WallClock::system(),
        ssh: None,
        version: env!("CARGO_PKG_VERSION"),
        manual: pacemaker::Manual::default(),
        crash_at: None,
    };

    pacemaker::run(config, listener, CancellationToken::new()).await?;
    Ok(())
}

fn key(member: u64) -> String {
    format!("key-{member}")
}

/// The system that is measured.
#[derive(Clone, PartialEq, Eq)]
pub(crate) enum System {
    Etcd,
    /// Pacemakers, run by the build of this program at the given path.
    Pacemaker(PathBuf),
}

/// Three processes of one system.
pub(crate) struct Cluster {
    system: System,
    directory: PathBuf,
    ports: Vec<u16>,
    peer_ports: Vec<u16>,
    pub(crate) processes: BTreeMap<usize, Child>,
    http: reqwest::Client,
}

impl Drop for Cluster {
    fn drop(&mut self) {
        for process in self.processes.values_mut() {
            if process.kill().and_then(|()| process.wait()).is_err() {
                println!("a process could not be ended");
            }
        }
    }
}

impl Cluster {
    pub(crate) async fn start(system: System, directory: &Path) -> Fallible<Self> {
        std::fs::create_dir_all(directory)?;
        let free_ports = || -> Fallible<Vec<u16>> {
            let listeners: Vec<TcpListener> =
                (0..3).map(|_| TcpListener::bind((Ipv4Addr::LOCALHOST, 0))).collect::<Result<_, _>>()?;
            listeners.iter().map(|listener| Ok(listener.local_addr()?.port())).collect()
        };
        let mut cluster = Self {
            system,
            directory: directory.to_owned(),
            ports: free_ports()?,
            peer_ports: free_ports()?,
            processes: BTreeMap::new(),
            http: reqwest::Client::builder().no_proxy().pool_max_idle_per_host(IDLE_CONNECTIONS_MAX).build()?,
        };

        for index in 0..3 {
            cluster.spawn(index)?;
            if cluster.system != System::Etcd {
                cluster.register(index).await?;
            }
        }

        cluster.leader().await?;
        if cluster.system != System::Etcd {
            cluster.wait_for_voters().await?;
        }
        Ok(cluster)
    }

    pub(crate) fn spawn(&mut self, index: usize) -> Fallible<()> {
        let port = self.ports[index].to_string();
        let data = self.directory.join(index.to_string());
        let mut command = match &self.system {
            System::Pacemaker(program) => {
                let mut command = Command::new(program);
                command.args(["node", &(index + 1).to_string(), &port]).arg(data);
                command
            }
            System::Etcd => {
                let url = |port: &u16| format!("http://127.0.0.1:{port}");
                let mut members = String::new();
                for (number, port) in self.peer_ports.iter().enumerate() {
                    write!(members, "n{number}={},", url(port))?;
                }
                let client = url(&self.ports[index]);
                let peer = url(&self.peer_ports[index]);
                let mut command = Command::new("etcd");
                command
                    .args(["--name", &format!("n{index}")])
                    .args(["--listen-client-urls", &client])
                    .args(["--advertise-client-urls", &client])
                    .args(["--listen-peer-urls", &peer])
                    .args(["--initial-advertise-peer-urls", &peer])
                    .args(["--initial-cluster", members.trim_end_matches(',')])
                    .arg("--data-dir")
                    .arg(data);
                command
            }
        };

        let process = command.stdout(Stdio::null()).stderr(Stdio::null()).spawn()?;
        self.processes.insert(index, process);
        Ok(())
    }

    async fn register(&self, index: usize) -> Fallible<()> {
        let description = self.description(index, "");
        for _ in 0..TRIES {
            for port in &self.ports[..=index] {
                let url = format!("http://127.0.0.1:{port}/v1/nodes");
                let request = self.http.post(url).bearer_auth(NODE_TOKEN).json(&description);
                if let Ok(response) = request.send().await
                    && response.status().is_success()
                {
                    return Ok(());
                }
            }
            delay().await;
        }
        Err("a pacemaker could not register".into())
    }

    fn description(&self, index: usize, value: &str) -> Value {
        json!({
            "key": key(index as u64 + 1), "name": "bench", "roles": ["pacemaker"],
            "address": "127.0.0.1", "api": format!("http://127.0.0.1:{}", self.ports[index]),
            "tags": { "value": value },
        })
    }

    async fn wait_for_voters(&self) -> Fallible<()> {
        let url = format!("http://127.0.0.1:{}/v1/cluster/status", self.ports[0]);
        for _ in 0..TRIES {
            if let Ok(response) = self.http.get(&url).bearer_auth(ADMINISTRATOR_TOKEN).send().await
                && let Ok(status) = response.json::<Value>().await
                && let Some(members) = status["members"].as_array()
                && members.iter().filter(|member| member["part"] == "voter").count() == 3
            {
                return Ok(());
            }
            delay().await;
        }
        Err("three pacemakers do not vote".into())
    }

    /// The term of the pacemakers' group.
    pub(crate) async fn term(&self) -> Fallible<u64> {
        let url = format!("http://127.0.0.1:{}/v1/cluster", self.ports[0]);
        let view: Value = self.http.get(url).bearer_auth(ADMINISTRATOR_TOKEN).send().await?.json().await?;
        Ok(view["term"].as_u64().ok_or("no term")?)
    }

    /// The index of the process that is the leader.
    pub(crate) async fn leader(&self) -> Fallible<usize> {
        for _ in 0..TRIES {
            for index in self.processes.keys() {
                if let Some(leader) = self.leader_according_to(*index).await
                    && self.processes.contains_key(&leader)
                {
                    return Ok(leader);
                }
            }
            delay().await;
        }
        Err("nobody leads".into())
    }

    async fn leader_according_to(&self, index: usize) -> Option<usize> {
        let port = self.ports[index];
        match self.system {
            System::Pacemaker(_) => {
                let url = format!("http://127.0.0.1:{port}/v1/cluster");
                let request = self.http.get(url).bearer_auth(ADMINISTRATOR_TOKEN);
                let view: Value = request.send().await.ok()?.json().await.ok()?;
                usize::try_from(view["leader"].as_u64()? - 1).ok()
            }
            System::Etcd => {
                let url = format!("http://127.0.0.1:{port}/v3/maintenance/status");
                let request = self.http.post(url).body("{}");
                let status: Value = request.send().await.ok()?.json().await.ok()?;
                let is_leader = status["leader"].as_str()? == status["header"]["member_id"].as_str()?;
                is_leader.then_some(index)
            }
        }
    }

    /// A write through one of the processes; true when it was accepted.
    pub(crate) async fn write(&self, index: usize, number: u64) -> bool {
        let (path, body) = self.body(index, number);
        let url = format!("http://127.0.0.1:{}{path}", self.ports[index]);
        let mut request = self.http.post(url).body(body).header(CONTENT_TYPE, "application/json");
        if self.system != System::Etcd {
            request = request.bearer_auth(NODE_TOKEN);
        }

        match request.timeout(TRY_TIMEOUT).send().await {
            Ok(response) if response.status().is_success() => response.bytes().await.is_ok(),
            Ok(_) | Err(_) => false,
        }
    }

    /// Connects to one of the processes. This client uses next to no processor time, which leaves the processors to
    /// the systems that are measured.
    pub(crate) async fn connect(&self, index: usize) -> Fallible<Connection> {
        let address = (Ipv4Addr::LOCALHOST, self.ports[index]);
        let stream = tokio::net::TcpStream::connect(address).await?;
        stream.set_nodelay(true)?;
        let (sender, driver) = http1::handshake(TokioIo::new(stream)).await?;
        tokio::spawn(driver);
        Ok(Connection { index, sender })
    }

    /// The path and the body of a write.
    fn body(&self, index: usize, number: u64) -> (&'static str, String) {
        let value = format!("{number:0>VALUE_BYTES$}");
        match self.system {
            System::Pacemaker(_) => ("/v1/nodes", self.description(index, &value).to_string()),
            // Digits are base64 of some bytes, as long as their number is a multiple of four.
            System::Etcd => {
                let body = json!({ "key": "a2V5", "value": value });
                ("/v3/kv/put", body.to_string())
            }
        }
    }

    /// A request of an administrator to one of the pacemakers.
    pub(crate) fn admin_request(&self, index: usize, method: http::Method, path: &str) -> RequestBuilder {
        let url = format!("http://127.0.0.1:{}{path}", self.ports[index]);
        self.http.request(method, url).bearer_auth(ADMINISTRATOR_TOKEN)
    }

    /// Processor time of all processes so far.
    pub(crate) fn cpu_time(&self) -> Fallible<Duration> {
        let mut sum = Duration::ZERO;
        for process in self.processes.values() {
            for task in std::fs::read_dir(format!("/proc/{}/task", process.id()))? {
                let path = task?.path().join("schedstat");
                let text = match std::fs::read_to_string(path) {
                    // A thread that has just ended.
                    Err(error) if error.kind() == ErrorKind::NotFound => continue,
                    text => text?,
                };
                let nanoseconds = text.split(' ').next().ok_or("an empty schedstat")?;
                sum += Duration::from_nanos(nanoseconds.parse()?);
            }
        }
        Ok(sum)
    }
}

/// A persistent connection, for consecutive writes.
pub(crate) struct Connection {
    /// The index of the process at the other end.
    index: usize,
    sender: http1::SendRequest<Full<Bytes>>,
}

impl Connection {
    /// True when the write was accepted.
    pub(crate) async fn write(&mut self, cluster: &Cluster, number: u64) -> Fallible<bool> {
        let (path, body) = cluster.body(self.index, number);
        let mut request = http::Request::post(path).header(HOST, "127.0.0.1").header(CONTENT_TYPE, "application/json");
        if cluster.system != System::Etcd {
            request = request.header(AUTHORIZATION, format!("Bearer {NODE_TOKEN}"));
        }

        let request = request.body(Full::from(body))?;
        let response = self.sender.send_request(request).await?;
        let is_accepted = response.status().is_success();
        response.into_body().collect().await?;
        Ok(is_accepted)
    }
}

pub(crate) async fn delay() {
    tokio::time::sleep_until((Instant::now() + TRY_INTERVAL).into()).await;
}
