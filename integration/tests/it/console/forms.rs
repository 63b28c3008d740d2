//! Every form of the console, sent in all the ways in which people do. `forms/exercise.mjs` describes them.

use std::collections::BTreeSet;
use std::fs;
use std::net::Ipv4Addr;
use std::path::Path;

use anyhow::Result;
use common::pattern::pattern;
use integration::{DevCluster, DevOptions, DevProcess, PortRange, pm_program};
use serde_json::json;
use testing::{need, require};

use super::endpoints::read_sources;
use super::{finish_script, script_command, scripts_dir};
use crate::certificates::dns;
use crate::databases::bucket;
use crate::notifications::Receivers;
use crate::repositories::{Forge, preview_with_data};

/// The addresses that take a POST, but not from a form with a result. Each has the script that uses it.
const NOT_FORMS: [&str; 3] = [
    // forms/account.mjs
    "/sign-out",
    "/invitation/user",
    // first-day.mjs
    "/apps/{application}/variables/reveal",
];

/// The constants in the addresses of routes and stories, with their values.
const CONSTANTS: [(&str, &str); 4] = [
    ("{service}/", "/apps/{application}/services/{service}/"),
    ("${SERVICE}/", "/apps/{application}/services/{service}/"),
    ("{backup}/", "/apps/{application}/services/{service}/backups/{backup}/files/"),
    ("${route}/", "/admin/workspaces/{workspace}/"),
];

/// Runs a story, which gets `pm` with the administrator's configuration in `config_home`.
async fn tell(story: &str, directory: &Path, config_home: &Path, arguments: &[&str]) -> Result<()> {
    let mut command = script_command(&format!("forms/{story}"), directory, arguments);
    command.env("PM", pm_program()?).env("XDG_CONFIG_HOME", config_home);
    finish_script(command).await
}

async fn start() -> Result<DevProcess> {
    require(&[need::NODE, need::CHROMIUM, need::PLAYWRIGHT]);
    DevProcess::start().await
}

async fn tell_on(story: &str, dev: DevProcess, more: &[&str]) -> Result<()> {
    let base = format!("http://paasmaker.localhost:{}", dev.router()?.port());
    tell(story, dev.directory(), &dev.config_home(), &[&[base.as_str()], more].concat()).await?;
    dev.mark_passed();
    Ok(())
}

/// C5, C6, C7, C10, C11, C17, C19, C20, C24, C26
#[tokio::test]
async fn forms_of_releases_do_what_they_show() -> Result<()> {
    tell_on("releases", start().await?, &[]).await
}

/// C6, C16, C17, C18, C25
#[tokio::test]
async fn forms_of_settings_do_what_they_show() -> Result<()> {
    tell_on("settings", start().await?, &[]).await
}

/// C1, C3, C15, C24
#[tokio::test]
async fn forms_of_data_do_what_they_show() -> Result<()> {
    require(&[need::POSTGRES]);
    tell_on("data", start().await?, &[]).await
}

/// C21
#[tokio::test]
async fn forms_of_repositories_do_what_they_show() -> Result<()> {
    let dev = start().await?;
    let forge = Forge::start(&dev).await?;
    preview_with_data(&dev, &forge, "true", "").await?;

    tell_on("repository", dev, &[]).await
}

/// C6, C9, C10, C17, C22, C25, C26
#[tokio::test]
async fn forms_of_administration_do_what_they_show() -> Result<()> {
    require(&[need::KNOT]);
    let dev = start().await?;
    let receivers = Receivers::start("127.0.0.1").await?;
    let ports = PortRange::take()?;
    let dns_port = *ports.ports().start();
    let _name_server = dns::start_name_server(dev.directory(), dns_port)?;
    let servers = json!({
        "http": receivers.http,
        "smtp": receivers.smtp,
        "dns": format!("127.0.0.1:{dns_port}"),
        "dnsKey": dns::KEY,
    });

    tell_on("administration", dev, &[&servers.to_string()]).await
}

/// C14, C25
#[tokio::test]
async fn forms_of_accounts_work_over_https() -> Result<()> {
    require(&[need::NODE, need::CHROMIUM, need::PLAYWRIGHT, need::OATHTOOL]);
    let dev = DevProcess::start_with(DevOptions { https: true, ..DevOptions::default() }).await?;
    let base = format!("https://paasmaker.localhost:{}", dev.https()?.port());

    tell("account", dev.directory(), &dev.config_home(), &[&base]).await?;

    dev.mark_passed();
    Ok(())
}

/// C23
#[tokio::test]
async fn forms_work_on_three_nodes_of_which_one_fails() -> Result<()> {
    require(&[need::NODE, need::CHROMIUM, need::PLAYWRIGHT]);
    let cluster = DevCluster::start("scripts/dev-cluster 3").await?;
    let buckets = cluster.directory().join("buckets");
    fs::create_dir_all(buckets.join("backups"))?;
    let bucket = json!({
        "endpoint": format!("http://{}", bucket::serve_at(&buckets, Ipv4Addr::LOCALHOST).await?),
        "accessKey": bucket::ACCESS_KEY,
        "secretKey": bucket::SECRET,
    });
    let base = format!("http://paasmaker.localhost:{}", cluster.router(1).port());

    let config_home = cluster.directory().join("cluster/config");
    tell("nodes", cluster.directory(), &config_home, &[&base, &bucket.to_string()]).await
}

/// The address that an expression in a source stands for: a literal, or a constant or variable of that source.
fn address(expression: &str, sources: &[&str]) -> String {
    if let Some(literal) = pattern!(r#"["`](.*)["`]"#).captures(expression) {
        let text = literal[1].replace("{{", "{").replace("}}", "}");
        let expanded = CONSTANTS.iter().find_map(|(name, value)| Some(format!("{value}{}", text.strip_prefix(name)?)));
        return expanded.unwrap_or(text);
    }

    let definition = common::pattern::compile(&format!(r#"(?:const|let) {expression}(?:: &str)? = (".*");"#));
    let value = sources.iter().find_map(|source| definition.captures_iter(source).last());
    value.map_or_else(|| format!("the unknown {expression}"), |value| address(&value[1], &[]))
}

mod gate {
    use super::*;

    #[test]
    fn each_form_is_in_a_story() -> Result<()> {
        let pages = read_sources(&Path::new(env!("CARGO_MANIFEST_DIR")).join("../pacemaker/console/src"))?;
        let mut routes = BTreeSet::new();
        for (_, source) in &pages {
            let all_sources =
                Vec::from_iter([source].into_iter().chain(pages.iter().map(|(_, text)| text)).map(String::as_str));
            for route in source.split(".route(").skip(1) {
                let (expression, handlers) = route.split_once(", ").unwrap_or_default();
                if pattern!(r"^[^;\n]*\b(form|post)\(").is_match(handlers) {
                    routes.insert(address(expression, &all_sources));
                }
            }
        }

        let mut known = BTreeSet::from(NOT_FORMS.map(str::to_owned));
        for (_, story) in read_sources(&scripts_dir().join("forms"))? {
            for call in pattern!(r"await (?:exercise|download)\(\w+, ([^,]+),").captures_iter(&story) {
                let before = story.get(..call.get_match().start()).unwrap_or_default();
                known.insert(address(&call[1], &[before]));
            }
        }

        assert_eq!(&routes - &known, BTreeSet::new(), "no story sends these forms");
        assert_eq!(&known - &routes, BTreeSet::new(), "the console has no such forms");
        Ok(())
    }
}
