//! An authority that speaks ACME as Let's Encrypt does (`pebble`), with a DNS of its own.

use std::fs::{self, Permissions};
use std::os::unix::fs::PermissionsExt as _;
use std::path::Path;
use std::process::Stdio;

use anyhow::{Result, ensure};
use integration::{DevProcess, PortRange, eventually};
use serde_json::json;
use tempfile::TempDir;
use tokio::process::{Child, Command};

/// The program of an administrator that makes records in the DNS.
const DNS: &str = r#"#!/usr/bin/env python3
import json, sys, urllib.request
asked = json.load(sys.stdin)
word = {"add": "set-txt", "remove": "clear-txt"}[sys.argv[1]]
record = {"host": asked["name"] + ".", "value": asked["value"]}
urllib.request.urlopen("http://127.0.0.1:PORT/" + word, json.dumps(record).encode()).read()
"#;

/// Creates the certificate of the authority's own server, and the root that signs it.
const OWN_CERTIFICATE: &str = r"
new='-newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes'
openssl req -x509 $new -keyout ca.key -out ca.pem -days 2 -subj /CN=test
openssl req $new -keyout key.pem -out request -subj /CN=localhost
echo subjectAltName=IP:127.0.0.1 > extensions
openssl x509 -req -in request -CA ca.pem -CAkey ca.key -CAcreateserial -days 2 -extfile extensions -out cert.pem
";

pub(crate) struct Authority {
    directory: TempDir,
    ports: PortRange,
    /// The ports at which the cluster asks for certificates, and at which the authority looks for hostnames.
    public: [u16; 2],
    processes: Vec<Child>,
}

impl Authority {
    /// Starts an authority that looks for hostnames at the cluster's router.
    pub(super) async fn start(cluster: &DevProcess, life_seconds: u64) -> Result<Self> {
        Self::start_with(cluster, life_seconds, None).await
    }

    /// Like `start`, but the authority may ask the name server on another port instead of its own.
    pub(super) async fn start_with(cluster: &DevProcess, life_seconds: u64, name_server: Option<u16>) -> Result<Self> {
        Self::launch(cluster, (PortRange::take()?, cluster.router()?.port()), life_seconds, name_server).await
    }

    /// Starts an authority with the proxies of `front.py` in front of it and in front of the router.
    pub(super) async fn start_with_proxies(cluster: &DevProcess) -> Result<Self> {
        Self::start_behind_proxies(cluster, "hints").await
    }

    /// Starts an authority behind a proxy that applies the limits of Let's Encrypt.
    pub(crate) async fn start_with_limits(cluster: &DevProcess) -> Result<Self> {
        Self::start_behind_proxies(cluster, "limits").await
    }

    /// The names in each order that has passed the proxy with the limits, separated by spaces.
    pub(crate) fn orders(&self) -> Result<Vec<String>> {
        Ok(fs::read_to_string(self.directory.path().join("orders"))?.lines().map(str::to_owned).collect())
    }

    async fn start_behind_proxies(cluster: &DevProcess, mode: &str) -> Result<Self> {
        let ports = PortRange::take()?;
        let [acme, .., last] = first_four(&ports);
        let public = [last + 1, last + 2];
        let mut authority = Self::launch(cluster, (ports, public[1]), 90 * 24 * 3600, None).await?;

        let dir = authority.directory.path();
        fs::write(dir.join("front.py"), include_str!("front.py"))?;
        let arguments = [acme, public[0], cluster.router()?.port(), public[1]].map(|port| port.to_string());
        authority.processes.push(run(
            dir,
            "python3",
            &[&["front.py", mode][..], &arguments.each_ref().map(String::as_str)].concat(),
        )?);

        let is_listening = || async { tokio::net::TcpStream::connect(("127.0.0.1", public[0])).await.ok() };
        eventually("the proxies listen", is_listening).await?;
        Ok(Self { public, ..authority })
    }

    /// True if an order that passed the proxy named the certificate that it replaces.
    pub(super) fn saw_replacement(&self) -> bool {
        self.directory.path().join("replaces").exists()
    }

    async fn launch(
        cluster: &DevProcess,
        (ports, router): (PortRange, u16),
        life_seconds: u64,
        name_server: Option<u16>,
    ) -> Result<Self> {
        let directory = tempfile::tempdir()?;
        let dir = directory.path();
        let generated = Command::new("sh").args(["-ec", OWN_CERTIFICATE]).current_dir(dir).output().await?;
        ensure!(generated.status.success(), "{generated:?}");

        let [acme, management, dns, records] = first_four(&ports);
        let config = json!({ "pebble": {
            "listenAddress": format!("127.0.0.1:{acme}"),
            "managementListenAddress": format!("127.0.0.1:{management}"),
            "certificate": "cert.pem",
            "privateKey": "key.pem",
            "httpPort": router,
            "tlsPort": router,
            "certificateValidityPeriod": life_seconds,
        }});
        fs::write(dir.join("config.json"), config.to_string())?;

        let program = cluster.data().join("dns");
        fs::write(&program, DNS.replace("PORT", &records.to_string()))?;
        fs::set_permissions(&program, Permissions::from_mode(0o755))?;

        let dns_options = [
            ("-dns01", format!("127.0.0.1:{dns}")),
            ("-management", format!("127.0.0.1:{records}")),
            ("-defaultIPv6", String::new()),
            ("-http01", String::new()),
            ("-https01", String::new()),
            ("-tlsalpn01", String::new()),
        ];
        let dns_arguments: Vec<&str> = dns_options.iter().flat_map(|(flag, value)| [*flag, value.as_str()]).collect();
        let server = format!("127.0.0.1:{}", name_server.unwrap_or(dns));
        let pebble = ["-config", "config.json", "-dnsserver", &server];
        let processes = vec![run(dir, "pebble-challtestsrv", &dns_arguments)?, run(dir, "pebble", &pebble)?];

        for port in [acme, management, records] {
            let is_listening = || async move { tokio::net::TcpStream::connect(("127.0.0.1", port)).await.ok() };
            eventually("the authority listens", is_listening).await?;
        }
        Ok(Self { directory, ports, public: [acme, router], processes })
    }

    /// Configures the cluster to get its certificates from this authority.
    pub(crate) async fn is_used_by(&self, cluster: &DevProcess) -> Result<()> {
        let [acme, router] = self.public;
        let directory = format!("https://127.0.0.1:{acme}/dir");
        let roots = self.directory.path().join("ca.pem").display().to_string();
        let port = router.to_string();
        cluster.pm(&["cert", "authority", &directory, "--roots", &roots, "--port", &port]).await?.success()?;
        Ok(())
    }

    /// The root certificate that browsers would have to trust.
    pub(crate) async fn root(&self) -> Result<String> {
        let [_, management, ..] = first_four(&self.ports);
        let ca_pem = fs::read(self.directory.path().join("ca.pem"))?;
        let client =
            reqwest::Client::builder().no_proxy().tls_certs_only([reqwest::Certificate::from_pem(&ca_pem)?]).build()?;
        let url = format!("https://127.0.0.1:{management}/roots/0");
        Ok(client.get(url).send().await?.text().await?)
    }
}

fn first_four(ports: &PortRange) -> [u16; 4] {
    let first = *ports.ports().start();
    [first, first + 1, first + 2, first + 3]
}

pub(super) fn run(dir: &Path, program: &str, arguments: &[&str]) -> Result<Child> {
    let log = fs::File::create(dir.join(program))?;
    let child = Command::new(program)
        .args(arguments)
        .current_dir(dir)
        // Pebble validates immediately, and does not reject nonces at random.
        .env("PEBBLE_VA_NOSLEEP", "1")
        .env("PEBBLE_WFE_NONCEREJECT", "0")
        .stdin(Stdio::null())
        .stdout(log.try_clone()?)
        .stderr(log)
        .kill_on_drop(true)
        .spawn()?;
    Ok(child)
}
