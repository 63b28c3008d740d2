//! What an admin's Prometheus sees of a cluster, with the files of `packaging/prometheus`.

use std::fs::{self, File};
use std::path::Path;
use std::process::Stdio;

use anyhow::{Context as _, Result, ensure};
use integration::{ALL_ROLES, NamespaceCluster, PortRange, TestApp, eventually};
use serde_json::Value;
use testing::{need, require};
use tokio::process::{Child, Command};

const APPLICATION: &str = "shopfront";

/// Reads a file of this repository: one that we ship for Prometheus, or a page of the manual.
fn read_repository_file(path: &str) -> Result<String> {
    let path = Path::new(env!("CARGO_MANIFEST_DIR")).join("..").join(path);
    fs::read_to_string(&path).with_context(|| format!("reading {}", path.display()))
}

/// The value of `key` in each alert that has this key.
fn values<'a>(alerts: &'a str, key: &str) -> Vec<&'a str> {
    alerts
        .lines()
        .map(|line| line.trim().trim_start_matches("- "))
        .filter_map(|line| line.strip_prefix(key)?.strip_prefix(": "))
        .collect()
}

/// The series that alerts look at, each with its labels.
fn selectors(alerts: &str) -> Vec<&str> {
    let is_name_character = |character: char| character.is_ascii_alphanumeric() || character == '_';
    let selector_at = |(start, _): (usize, &str)| {
        let is_inside_a_name = alerts.get(..start)?.ends_with(is_name_character);
        if is_inside_a_name {
            return None;
        }

        let rest = alerts.get(start..)?;
        let name_length = rest.find(|character| !is_name_character(character))?;
        let labels_length = rest.get(name_length..)?.strip_prefix('{').and_then(|labels| labels.find('}'));
        let end = labels_length.map_or(name_length, |length| name_length + length + 2);
        rest.get(..end)
    };

    alerts.match_indices("pm_").filter_map(selector_at).collect()
}

/// A Prometheus that watches a cluster.
struct Prometheus {
    url: String,
    _ports: PortRange,
    _process: Child,
}

impl Prometheus {
    fn start(cluster: &NamespaceCluster) -> Result<Self> {
        let directory = cluster.directory().join("prometheus");
        fs::create_dir(&directory).context("making a directory")?;
        let config = directory.join("prometheus.yml");
        fs::write(&config, configuration(cluster, &directory)?).context("writing a file")?;

        let ports = PortRange::take()?;
        let address = format!("127.0.0.1:{}", ports.ports().start());
        let log = File::create(directory.join("log")).context("making a log")?;
        let process = Command::new("prometheus")
            .arg(format!("--config.file={}", config.display()))
            .arg(format!("--storage.tsdb.path={}", directory.join("data").display()))
            .arg(format!("--web.listen-address={address}"))
            .stdin(Stdio::null())
            .stdout(Stdio::null())
            .stderr(log)
            .kill_on_drop(true)
            .spawn()
            .context("starting Prometheus")?;

        Ok(Self { url: format!("http://{address}"), _ports: ports, _process: process })
    }

    /// The series that match an expression, or `None` while Prometheus does not answer.
    async fn query(&self, expression: &str) -> Option<Vec<Value>> {
        let query = ["query", "instant", "--format=json", &self.url, expression];
        let output = Command::new("promtool").args(query).output().await.ok()?;
        serde_json::from_slice(&output.stdout).ok()
    }

    /// Waits until `count` series match an expression, and returns them.
    async fn wait_for_series(&self, count: usize, expression: &str) -> Result<Vec<Value>> {
        eventually(&format!("{count} series of {expression}"), || async {
            let series = self.query(expression).await?;
            (series.len() == count).then_some(series)
        })
        .await
    }
}

/// The example scrape configuration, with this cluster's addresses and shorter intervals. A copy of its job, called
/// `names`, uses the administrator's token.
fn configuration(cluster: &NamespaceCluster, directory: &Path) -> Result<String> {
    let mut alerts = read_repository_file("packaging/prometheus/alerts.yml")?;
    for timeout in ["1m", "2m", "5m", "10m", "15m"] {
        alerts = alerts.replace(&format!("for: {timeout}\n"), "for: 1s\n");
    }
    let rules = directory.join("alerts.yml");
    fs::write(&rules, alerts).context("writing the alerts")?;

    let token = directory.join("token");
    let login = fs::read(cluster.directory().join("config/paasmaker/login.json")).context("reading the login")?;
    let login: Value = serde_json::from_slice(&login)?;
    let url = format!("https://{}", cluster.api(1));
    let secret = login["clusters"][url]["token"].as_str().context("the admin has a token")?;
    fs::write(&token, secret).context("writing the token")?;

    let mut text = read_repository_file("packaging/prometheus/scrape.yml")?;
    let mut set = |example: &str, real: &str| {
        ensure!(text.contains(example), "the example has no {example}");
        text = text.replace(example, real);
        Ok::<(), anyhow::Error>(())
    };
    set("15s", "1s")?;
    set("/etc/prometheus/paasmaker-alerts.yml", &rules.display().to_string())?;
    let authority = cluster.data(1).join("tls/ca.pem");
    set("/etc/prometheus/paasmaker-ca.pem", &authority.display().to_string())?;
    set("/etc/prometheus/paasmaker-token", &token.display().to_string())?;
    set("10.0.0.1:4250", &cluster.api(1).to_string())?;
    set("10.0.0.2:4250", &cluster.api(2).to_string())?;
    set("          - 10.0.0.3:4250\n", "")?;

    let (_, job) = text.split_once("scrape_configs:\n").context("a job")?;
    let names_job = job
        .replace("job_name: paasmaker", "job_name: names")
        .replace("# authorization:", "authorization:")
        .replace("#   credentials_file:", "  credentials_file:");
    Ok(format!("{text}{names_job}"))
}

async fn only_administrators_read_names(prometheus: &Prometheus) -> Result<()> {
    for series in [
        // Requests to the API belong to no workspace.
        "pm_router_requests_total{class=\"2xx\",instance_type!=\"api\"}",
        "pm_pacemaker_instances_running",
    ] {
        let count = format!("count by (job, application, workspace) ({series})");
        for sample in prometheus.wait_for_series(2, &count).await? {
            let labels = &sample["metric"];
            let is_named = labels["job"] == "names";
            ensure!(labels["application"].is_string() == is_named, "{sample}");
            ensure!(labels["workspace"].is_string() == is_named, "{sample}");
        }
    }

    let exported = prometheus.query("{job=\"paasmaker\",__name__=~\"pm_.+\"}").await;
    let exported = serde_json::to_string(&exported.context("Prometheus answers")?)?;
    ensure!(!exported.contains(APPLICATION), "{exported}");
    Ok(())
}

mod gate {
    use super::*;

    #[test]
    fn every_alert_links_to_a_section_of_the_manual() -> Result<()> {
        let alerts = read_repository_file("packaging/prometheus/alerts.yml")?;
        let links = values(&alerts, "manual");

        ensure!(links.len() == values(&alerts, "alert").len(), "{links:?}");
        for link in links {
            let (page, anchor) = link.split_once('#').context("a section")?;
            let page = read_repository_file(page)?;
            let anchors: Vec<String> = page
                .lines()
                .filter_map(|line| line.strip_prefix("## "))
                .map(|heading| heading.to_lowercase().replace(' ', "-").replace(['.', ','], ""))
                .collect();
            ensure!(anchors.iter().any(|heading| heading == anchor), "{link}: {anchors:?}");
        }
        Ok(())
    }

    #[tokio::test]
    async fn prometheus_scrapes_a_cluster_and_alerts_when_a_machine_is_lost() -> Result<()> {
        require(&[need::PROMETHEUS]);
        let mut cluster = NamespaceCluster::start(&[ALL_ROLES, "heart,router"]).await?;
        cluster.deploy(&TestApp::site(APPLICATION, "one")?).await?;
        cluster.answers_through(&[1, 2], APPLICATION).await?;
        let loads = [1, 2].map(|machine| cluster.load(machine, APPLICATION, 1));
        cluster.pm(&["cert", "authority", "cluster"]).await?.success()?;

        let prometheus = Prometheus::start(&cluster)?;

        prometheus.wait_for_series(4, "up == 1").await?;
        let alerts = read_repository_file("packaging/prometheus/alerts.yml")?;
        let selectors = selectors(&alerts);
        ensure!(selectors.len() >= values(&alerts, "alert").len(), "{selectors:?}");
        for selector in selectors {
            prometheus
                .wait_for_series(2, &format!("count by (job) ({selector})"))
                .await
                .context("an alert looks at what is not there")?;
        }

        let buckets = "group by (__name__) ({__name__=~\"pm_.+_bucket\"})";
        let infinite_buckets = buckets.replace("})", ",le=\"+Inf\"})");
        prometheus.wait_for_series(0, &format!("{buckets} unless {infinite_buckets}")).await?;

        let durations = "sum by (job, le) (rate(pm_router_request_duration_seconds_bucket[1m]))";
        // The comparisons also filter out NaN.
        let quantile = format!("histogram_quantile(0.99, {durations}) > 0 < 60");
        prometheus.wait_for_series(2, &quantile).await?;

        only_administrators_read_names(&prometheus).await?;

        for load in loads {
            load.stop().await.all_answered()?;
        }
        let firing = "ALERTS{alertname=~\"PaasmakerNode(Silent|Down)\",alertstate=\"firing\",job=\"paasmaker\"}";
        prometheus.wait_for_series(0, firing).await?;
        cluster.kill_agent(2)?;
        prometheus.wait_for_series(2, firing).await?;
        cluster.mark_passed();
        Ok(())
    }
}
