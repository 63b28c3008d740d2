//! Operates the application `shop`, either with `pm` or with plain HTTP requests.

use std::fs;

use anyhow::{Context as _, Result, ensure};
use common::api::ApplicationView;
use common::api::comparison::{CONFIRMS_HEADER, Consent};
use common::digest::Digest;
use integration::{DevProcess, TestApp, eventually};
use reqwest::RequestBuilder;
use serde_json::{Value, json};
use tokio::process::Command;

use crate::support::{deploy, pm_line};

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Interface {
    Cli,
    Api,
}

pub(super) struct Driver<'a> {
    pub(super) dev: &'a DevProcess,
    pub(super) interface: Interface,
    pub(super) workspace: &'static str,
    pub(super) http: &'a reqwest::Client,
}

impl Driver<'_> {
    /// Runs the command line or sends the equivalent request, waits for its jobs, and returns all output.
    /// In the request, `SHOP` stands for the application's path.
    pub(super) async fn run(&self, line: &str, request: &str, body: Value) -> Result<String> {
        if self.interface == Interface::Api {
            let consent = if line.contains("--yes") { Consent::AnyWarning } else { Consent::Missing };
            return self.send(request, body, &consent).await;
        }

        let line = format!("--workspace {} {line}", self.workspace);
        let output = pm_line(self.dev, &line).await?;
        if line.contains("--detach") {
            self.wait_for_jobs(&output.json()?).await?;
        }
        Ok(output.stdout + &output.stderr)
    }

    pub(super) async fn set_variable(&self, arguments: &str, change: Value) -> Result<String> {
        let body = json!({"workspace": self.workspace, "application": "shop", "changes": [change]});
        self.run(&format!("env set shop {arguments}"), "POST /v1/settings", body).await
    }

    pub(super) async fn set_token(&self, value: &str) -> Result<String> {
        let change = json!({"name": "TOKEN", "value": value, "is_secret": true});
        self.set_variable(&format!("TOKEN <<< {value}"), change).await
    }

    pub(super) async fn add_cron(&self, name: &str) -> Result<String> {
        let line = format!("cron add shop {name} @daily --uri /cron");
        let body = json!({"name": name, "runspec": "@daily", "uri": "/cron"});
        self.run(&line, "POST /v1/SHOP/crons", body).await
    }

    pub(super) async fn deploy(&self, source: &TestApp) -> Result<()> {
        if self.interface == Interface::Cli {
            return deploy(self.dev, source).await;
        }

        let package = Command::new("sh").args(["-c", "tar -czf - *"]).current_dir(source.path()).output().await?.stdout;
        let digest = Digest::of(&package);

        self.request(&format!("PUT /v1/packages/{digest}"))?
            .header("upload-offset", "0")
            .header("upload-length", package.len())
            .body(package)
            .send()
            .await?
            .error_for_status()?;

        let manifest = fs::read_to_string(source.path().join("manifest.yml"))?;
        let body = json!({"workspace": self.workspace, "manifest": manifest, "source": digest, "promote": true});
        self.send("POST /v1/deployments", body, &Consent::Missing).await.map(drop)
    }

    /// The definition: YAML from the CLI, JSON from the API.
    pub(super) async fn export(&self) -> Result<String> {
        let request = format!("GET /v1/definitions?workspace={}&name=shop", self.workspace);
        self.run("app export shop", &request, Value::Null).await
    }

    /// Applies an export. The CLI gets it as Windows PowerShell saves it: in UTF-16, with CRLF.
    pub(super) async fn apply(&self, export: &str, flags: &str) -> Result<String> {
        let file = self.dev.directory().join("shop.yml");
        let text = format!("\u{feff}{}", export.replace('\n', "\r\n"));
        let bytes: Vec<u8> = text.encode_utf16().flat_map(u16::to_le_bytes).collect();
        fs::write(&file, bytes)?;

        // The CLI's export is YAML and does not parse, but only the API uses `document`.
        let document: Value = serde_json::from_str(export).unwrap_or_default();
        let body = json!({"workspace": self.workspace, "document": document, "prune": flags == "--prune"});
        let line = format!("app apply {} {flags}", file.display());
        self.run(&line, "POST /v1/definitions", body).await
    }

    pub(super) async fn view(&self) -> Result<ApplicationView> {
        let request = format!("GET /v1/applications?workspace={}&name=shop", self.workspace);
        let mut views: Vec<ApplicationView> = self.request(&request)?.send().await?.json().await?;
        views.pop().context("the application exists")
    }

    fn request(&self, line: &str) -> Result<RequestBuilder> {
        let (method, path) = line.split_once(' ').context("it has a method")?;
        let secrets: Value = serde_json::from_slice(&fs::read(self.dev.data().join("secrets.json"))?)?;
        let token = secrets["administrator_token"].as_str().context("the test cluster has a token")?;
        let url = format!("{}{path}", self.dev.api()?);
        Ok(self.http.request(method.parse()?, url).bearer_auth(token))
    }

    async fn send(&self, line: &str, body: Value, consent: &Consent) -> Result<String> {
        let mut request = if line.contains("SHOP") {
            let id = self.view().await?.id;
            self.request(&line.replace("SHOP", &format!("applications/{id}")))?
        } else {
            self.request(line)?
        };
        if let Some(value) = consent.header() {
            request = request.header(CONFIRMS_HEADER, value);
        }
        if !body.is_null() {
            request = request.json(&body);
        }

        let response = request.send().await?;
        let status = response.status();
        let text = response.text().await?;
        ensure!(status.is_success(), "{line}: {status}: {text}");

        // A response that is not JSON names no jobs.
        self.wait_for_jobs(&serde_json::from_str(&text).unwrap_or_default()).await?;
        Ok(text)
    }

    async fn wait_for_jobs(&self, response: &Value) -> Result<()> {
        for started in [response, &response["job"], &response["jobs"][0]] {
            let Some(id) = started["job"].as_u64() else {
                continue;
            };
            let job = eventually("the job ends", || async {
                let request = self.request(&format!("GET /v1/jobs/{id}")).ok()?;
                let mut view: Value = request.send().await.ok()?.json().await.ok()?;
                let job = view["job"].take();
                (!job["finished"].is_null()).then_some(job)
            })
            .await?;
            ensure!(job["state"] == "succeeded", "{job}");
        }
        Ok(())
    }
}
