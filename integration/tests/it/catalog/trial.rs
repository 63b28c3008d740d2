//! Uses a recipe's application as a person would, with the script that has the recipe's name.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Stdio;

use anyhow::{Context as _, Result, ensure};
use integration::eventually;
use serde_json::Value;
use testing::{need, require};
use tokio::io::{AsyncBufReadExt as _, BufReader};
use tokio::process::{Child, Command};

use super::site::Site;
use crate::images::registry::Registry;
use crate::notifications::Receivers;

/// The exit code of a script that does not find its text.
const ABSENT: i32 = 3;

fn path(relative: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join(relative)
}

/// A recipe on a cluster. The application has its name.
pub(crate) struct Trial<'a> {
    site: &'a Site<'a>,
    name: &'a str,
    /// The recipe, with the stand-in for what tests cannot download.
    text: String,
    url: String,
    password: String,
    stand_in: Option<Child>,
    registry: Option<Registry>,
}

/// The result of a recipe's script.
struct Visit {
    code: i32,
    output: String,
}

impl<'a> Trial<'a> {
    pub(crate) async fn prepare(site: &'a Site<'a>, name: &'a str) -> Result<Self> {
        let mut trial = Self {
            site,
            name,
            text: fs::read_to_string(path(&format!("../manifests/catalog/{name}.yml")))?,
            url: String::new(),
            password: String::new(),
            stand_in: None,
            registry: None,
        };
        match name {
            "gitea" => trial.serve_download().await?,
            "redmine" => trial.serve_image().await?,
            _ => {}
        }
        Ok(trial)
    }

    /// Offers conda-forge's older Gitea instead of its makers' download.
    async fn serve_download(&mut self) -> Result<()> {
        let mut server = Command::new("python3")
            .arg(path("tests/it/catalog/stand_in.py"))
            .arg(self.site.directory().join("stand-in"))
            .arg(self.site.own_address().to_string())
            .stdout(Stdio::piped())
            .kill_on_drop(true)
            .spawn()?;
        let stdout = server.stdout.take().context("a pipe")?;
        // If the stand-in has exited, the empty line fails the next step.
        let line = BufReader::new(stdout).lines().next_line().await?.unwrap_or_default();
        let (address, checksum) = line.split_once(' ').context("the stand-in listens")?;

        self.pm(&format!("cluster isolate open {address}")).await?;
        let lines = self.text.lines().map(|line| match line.split_once(": ") {
            Some((key, _)) if key.ends_with("- url") => {
                format!("{key}: http://{address}/bin/gitea\n")
            }
            Some((key, _)) if key.ends_with(" sha256") => format!("{key}: \"{checksum}\"\n"),
            _ => format!("{line}\n"),
        });
        self.text = lines.collect();
        self.stand_in = Some(server);
        Ok(())
    }

    /// Offers an image with Debian 12's Redmine instead of the official one.
    async fn serve_image(&mut self) -> Result<()> {
        require(&[need::REDMINE_IMAGE]);
        let registry = Registry::serve(&need::REDMINE_IMAGE.path()).await?;
        let host = &registry.host;
        self.stand_in = self.site.forward(host)?;
        self.pm(&format!("workspace registry add docker.io --mirror {host}")).await?;
        self.pm(&format!("cluster isolate open {host}")).await?;
        self.registry = Some(registry);
        Ok(())
    }

    /// Installs the recipe, writes, restarts and restores.
    pub(crate) async fn check_installation(mut self) -> Result<()> {
        self.install_and_restart(&self.text.clone()).await?;
        self.check_restore().await?;
        self.check_domain().await?;
        self.pm(&format!("stop {}", self.name)).await.map(drop)
    }

    /// Installs the recipe's released form, writes, restarts, updates and restores.
    pub(super) async fn check_update(mut self) -> Result<()> {
        let name = self.name;
        let recipe = common::manifest::parse(&self.text).ok().and_then(|manifest| manifest.recipe);
        let version = recipe.context("it is a recipe")?.id.version;
        // The installer of the released Gitea can crash while it exits, and Redmine's needs a node with Ruby.
        let mut released = fs::read_to_string(path(&format!("released/format-4/catalog/{name}.yml")))?
            .replace("asyncio.run(main())", "asyncio.run(main()); os._exit(0)")
            .replace("bundle install --local --quiet", "bundle lock --local");

        let older = self.visit("older").await?.output;
        if !older.is_empty() {
            released = released.replacen(&version, &older, 1);
        }
        self.install_and_restart(&released).await?;

        self.write_catalog(&self.text)?;
        let status = self.pm(&format!("status {name} --catalog ./catalog")).await?;
        assert!(status.contains(&format!("version {version} is available")), "{status}");
        self.pm(&format!("install {name} --catalog ./catalog --update")).await?;

        assert_eq!(self.visit("read first").await?.code, 0);
        self.check_restore().await?;
        self.check_domain().await
    }

    /// G2: the application's links and its login follow its first domain.
    async fn check_domain(&mut self) -> Result<()> {
        let name = self.name;
        let domain = format!("{name}.localhost");
        self.pm(&format!("domain add {name} {domain}")).await?;
        self.pm(&format!("restart {name}")).await?;

        let mut url = reqwest::Url::parse(&self.url)?;
        url.set_host(Some(&domain))?;
        self.url = url.into();
        self.visit("write third").await?;
        assert_eq!(self.visit("read third").await?.code, 0);
        if name == "wordpress" && matches!(self.site, Site::Dev(_)) {
            self.check_password_reset().await?;
        }
        Ok(())
    }

    async fn check_password_reset(&self) -> Result<()> {
        let receivers = Receivers::start("127.0.0.1").await?;
        self.pm(&format!("cluster isolate open {}", receivers.smtp.trim_start_matches("smtp://"))).await?;
        self.pm(&format!("env set wordpress SMTP_URL={}", receivers.smtp)).await?;

        let form = format!("{}wp-login.php?action=lostpassword", self.url);
        self.site.run(&format!("curl -fsS --noproxy '*' -d user_login=admin '{form}'")).await?;

        let mails = receivers.received_at("admin@example.com");
        let link = format!("{}wp-login.php?", self.url);
        assert!(mails.iter().any(|mail| mail.body.contains(&link)), "{mails:?}");
        Ok(())
    }

    async fn install_and_restart(&mut self, text: &str) -> Result<()> {
        let name = self.name;
        self.write_catalog(text)?;
        let mut line = format!("install {name} --catalog ./catalog --format json");
        if text.contains("name: ADMIN_EMAIL") {
            line += " --set ADMIN_EMAIL=admin@example.com";
        }

        let installed: Value = serde_json::from_str(&self.pm(&line).await?)?;
        let field = |path: &'static str| installed.pointer(path).and_then(Value::as_str).context(path);
        field("/urls/0")?.clone_into(&mut self.url);
        field("/passwords/ADMIN_PASSWORD")?.clone_into(&mut self.password);

        self.visit("write first").await?;
        self.pm(&format!("restart {name}")).await?;

        assert_eq!(self.visit("read first").await?.code, 0);
        Ok(())
    }

    async fn check_restore(&self) -> Result<()> {
        let name = self.name;
        self.visit("guard").await?;
        self.pm(&format!("service backup {name} --all")).await?;
        self.visit("write second").await?;

        self.pm(&format!("service restore {name} --all --yes")).await?;

        assert_eq!(self.visit("read first").await?.code, 0);
        assert_eq!(self.visit("read second").await?.code, ABSENT);
        if name == "wordpress" {
            self.check_own_update().await?;
        }
        Ok(())
    }

    /// X10: WordPress installs a plugin and applies a security update, which are still there after a restart.
    async fn check_own_update(&self) -> Result<()> {
        let script = path("tests/it/catalog/wordpress_updates.php");
        self.pm(&format!("run wordpress -- php < '{}'", script.display())).await?;
        let is_updated =
            "run wordpress -- sh -c 'grep 6.8.99 site/wp-includes/version.php && test ! -e site/.maintenance'";
        eventually("its cron has updated it", async || {
            self.pm("cron run wordpress scheduled-tasks").await.ok()?;
            self.pm(is_updated).await.ok()
        })
        .await?;

        self.pm("restart wordpress").await?;
        self.pm(is_updated).await?;
        self.pm("run wordpress -- test -e site/wp-content/plugins/shop/shop.php").await?;
        self.visit("guard").await?;
        assert_eq!(self.visit("read first").await?.code, 0);
        Ok(())
    }

    fn write_catalog(&self, recipe: &str) -> Result<()> {
        let catalog = self.site.directory().join("catalog");
        fs::create_dir_all(&catalog)?;
        Ok(fs::write(catalog.join("recipe.yml"), recipe)?)
    }

    async fn pm(&self, line: &str) -> Result<String> {
        self.site.run(&format!("pm {line}")).await
    }

    /// Runs the recipe's script. Returns its exit code and output, unless it fails.
    async fn visit(&self, action: &str) -> Result<Visit> {
        let output = Command::new("python3")
            .arg("-B")
            .arg(path(&format!("tests/it/catalog/{}.py", self.name)))
            .args(action.split(' '))
            .env("ROUTER", self.site.router()?.to_string())
            .envs([
                ("URL", self.url.as_str()),
                ("ADMIN_USER", "admin"),
                ("ADMIN_EMAIL", "admin@example.com"),
                ("ADMIN_PASSWORD", &self.password),
            ])
            .output()
            .await?;

        let code = output.status.code().unwrap_or(1);
        let is_absent = code == ABSENT && action.starts_with("read");
        ensure!(code == 0 || is_absent, "{action}: {}", String::from_utf8_lossy(&output.stderr));
        Ok(Visit { code, output: String::from_utf8(output.stdout)?.trim().to_owned() })
    }
}
