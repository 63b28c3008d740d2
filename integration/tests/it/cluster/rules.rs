//! The rules of applications, each through two routers.

mod access;
mod commands;
mod manifest;
mod weights;

use anyhow::{Context as _, Result};
use integration::{NamespaceCluster, PmOutput, TestApp, eventually};
use reqwest::redirect::Policy;
use reqwest::{Certificate, Client, RequestBuilder, Response};
use serde_json::{Value, json};

/// The machines with a router.
const ROUTERS: [u8; 2] = [2, 3];

/// A cluster with two routers, and a client of the application `shop`.
struct Shop {
    cluster: NamespaceCluster,
    client: Client,
}

impl Shop {
    async fn start() -> Result<Self> {
        let cluster = NamespaceCluster::start(&["pacemaker", "heart,router", "router"]).await?;
        let client = Client::builder().no_proxy().redirect(Policy::none()).build()?;
        Ok(Self { cluster, client })
    }

    /// Runs a command that must succeed, and returns its output.
    async fn pm(&self, line: &str) -> Result<String> {
        self.pm_with(line, "").await
    }

    async fn pm_with(&self, line: &str, input: &str) -> Result<String> {
        let home = self.cluster.directory().join("config");
        let words = Vec::from_iter(line.split(' '));
        Ok(PmOutput::with_input(&home, &words, input).await?.success()?.stdout)
    }

    fn url(&self, router: u8, path: &str) -> String {
        format!("http://{}{path}", self.cluster.router(router))
    }

    fn get(&self, router: u8, path: &str) -> RequestBuilder {
        self.client.get(self.url(router, path)).header("host", self.cluster.host("shop"))
    }

    /// Waits until both routers respond with this status.
    async fn wait_for_status(&self, path: &str, wanted: u16) -> Result<()> {
        for router in ROUTERS {
            let poll = || async { status(self.get(router, path)).await.ok().filter(|status| *status == wanted) };
            eventually(&format!("{path} has status {wanted} at router {router}"), poll).await?;
        }
        Ok(())
    }

    /// The hostname of the console.
    fn console(&self) -> String {
        self.cluster.host("shop").replace("web.shop.default", "paasmaker")
    }

    /// Turns HTTPS on. Returns the authority's certificate, and a client for each router.
    async fn with_https(&self) -> Result<(String, Vec<Client>)> {
        self.pm("cert authority cluster").await?;
        let root = self.pm("cert root").await?;

        let mut clients = Vec::new();
        let hosts = [self.cluster.host("shop"), self.console()];
        for router in ROUTERS.map(|router| self.cluster.https(router)) {
            let client = Client::builder()
                .no_proxy()
                .redirect(Policy::none())
                .tls_certs_only([Certificate::from_pem(root.as_bytes())?])
                .resolve(&hosts[0], router)
                .resolve(&hosts[1], router)
                .build()?;
            for host in &hosts {
                let url = format!("https://{host}:{}/", router.port());
                let poll = || async { status(client.get(&url)).await.ok().filter(|status| *status < 500) };
                eventually("the hostname has a certificate", poll).await?;
            }
            clients.push(client);
        }

        Ok((root, clients))
    }
}

/// An application that runs `server.mjs`. Each type is given as the server's protocol and its keys in the manifest.
fn application(name: &str, types: &[(&str, Value)]) -> Result<TestApp> {
    let mut application = TestApp::command(name, "true")?;
    application.file("server.mjs", include_str!("rules/server.mjs"))?;
    let types = types.iter().cloned().map(|(protocol, mut keys)| {
        let parameters = json!({"launch_command": format!("node server.mjs {protocol}")});
        keys["runtime"] = json!({"plugin": "paasmaker.runtime.shell", "version": 1, "parameters": parameters});
        // These tests send passwords over plain HTTP, also after the cluster has signed certificates.
        keys["https"] = json!({"redirect": false});
        keys
    });
    application.set("/instances", types.collect())?;
    Ok(application)
}

async fn status(request: RequestBuilder) -> Result<u16> {
    Ok(request.send().await?.status().as_u16())
}

/// The request as the application saw it.
async fn echoed(request: RequestBuilder) -> Result<Value> {
    Ok(request.send().await?.error_for_status()?.json().await?)
}

fn header<'a>(response: &'a Response, name: &str) -> Result<&'a str> {
    let value = response.headers().get(name);
    Ok(value.with_context(|| format!("{name} is missing in {response:?}"))?.to_str()?)
}

/// The cookie that a response sets, as a browser sends it back.
fn cookie(response: &Response) -> Result<String> {
    Ok(header(response, "set-cookie")?.split(';').take(1).collect())
}
