//! `pm` over SSH, with OpenSSH as the client.

use std::fs;
use std::process::Stdio;

use anyhow::{Context as _, Result, ensure};
use common::api::ssh_keys::{SESSION_COMMAND, SESSION_VERB};
use integration::{DevOptions, DevProcess, PmOutput, PortRange, TestApp, pm_program};
use testing::{need, require};
use tokio::process::Command;

use crate::databases::{POSTGRES, application};
use crate::protection::protect;
use crate::support::{body, deploy, run_in_shell};

/// Commands that only have to succeed.
const VERBS: &[&str] = &[
    "status",
    "top --format json",
    "release list site",
    "version list site",
    "service list",
    "offer list",
    "domain list site",
    "cert list",
    "cert dns",
    "logs site",
    "log-drain list site",
    "job list",
    "cron list site",
    "route list",
    "runtime list",
    "console",
    "why site",
    "notify list",
    "user show",
    "user key list",
    "token create ci --whole-cluster",
    "audit",
    "workspace list",
    "cluster hostname",
    "cluster disk",
    "node list",
    "completions bash",
    "restart site",
    "rollback site",
];

/// A cluster with two users who have keys: `ada` may do everything, and `laura` nothing yet.
struct SshCluster {
    dev: DevProcess,
    ports: PortRange,
}

impl SshCluster {
    async fn open() -> Result<Self> {
        let ports = PortRange::take()?;
        let port = *ports.ports().start();
        let options = DevOptions { ssh_port: Some(port), ..DevOptions::default() };
        let dev = DevProcess::start_with(options).await?;
        let config = format!(
            "Host *\nHostName 127.0.0.1\nPort {port}\nUser pm\nBatchMode yes\nLogLevel error\nIdentitiesOnly yes\n\
             StrictHostKeyChecking accept-new\nUserKnownHostsFile {0}/known_hosts\nIdentityFile {0}/%n\n",
            dev.directory().display()
        );
        fs::write(dev.directory().join("ssh_config"), config)?;

        let cluster = Self { dev, ports };
        let users = "ssh-keygen -qt ed25519 -N '' -f ada; ssh-keygen -qt rsa -b 2048 -N '' -f laura
            pm user invite ada --role admin; pm user key add ada.pub --user ada";
        cluster.run(users).await?;
        Ok(cluster)
    }

    /// Runs a command line, in which `ssh ada` uses the key of that user.
    async fn try_run(&self, line: &str) -> Result<PmOutput> {
        let directory = self.dev.directory();
        let mut command = Command::new("bash");
        let ssh = format!("ssh -F {}/ssh_config", directory.display());
        command.env("XDG_CONFIG_HOME", self.dev.config_home()).env("GIT_SSH_COMMAND", &ssh);
        let program = pm_program()?;
        let prelude = format!(r#"pm() {{ '{}' "$@"; }}; ssh() {{ command {ssh} "$@"; }}"#, program.display());
        run_in_shell(command, directory, &format!("{prelude}\n{line}")).await
    }

    async fn run(&self, line: &str) -> Result<String> {
        Ok(self.try_run(line).await?.success().context(line.to_owned())?.stdout)
    }

    async fn assert_prints(&self, line: &str, part: &str) -> Result<()> {
        let output = self.run(line).await?;
        ensure!(output.contains(part), "{line}: {output}");
        Ok(())
    }

    async fn assert_refused(&self, line: &str, reason: &str) -> Result<()> {
        let output = self.try_run(line).await?;
        ensure!(output.code != Some(0) && output.stderr.contains(reason), "{line}: {output:?}");
        Ok(())
    }

    /// A query through a port that `user` forwards to the database of an application.
    fn query(&self, user: &str, application: &str, sql: &str) -> String {
        let port = self.ports.ports().start() + 1;
        format!(
            r#"url=$(ssh ada service tunnel {application} --port {port} | tail -n 1)
            ssh {user} -v -fNM -S control -L {port}:db.{application}:5432 >/dev/null 2>forwarding
            trap 'ssh {user} -S control -O exit; cat forwarding >&2' EXIT
            psql "$url" -Atc '{sql}'"#
        )
    }
}

#[tokio::test]
async fn projects_are_created_and_checked_over_ssh() -> Result<()> {
    require(&[need::SSH]);
    let cluster = SshCluster::open().await?;

    cluster.run("ssh ada new shop --from django | tar xf -").await?;
    cluster.run("mkdir plain; echo hello >plain/index.html; ln -s $PWD/shop outside").await?;

    for line in [
        "tar cz shop | ssh ada validate",
        "ssh ada app validate <shop/manifest.yml",
        "tar c plain | ssh ada init shop | ssh ada validate",
    ] {
        cluster.assert_prints(line, "`shop` is valid").await?;
    }
    for (line, reason) in [
        ("ssh ada new a --from $PWD/shop", "not available"),
        ("ssh ada new a --from file://$PWD/shop", "not available"),
        ("ssh ada validate $PWD/shop", "there is none"),
        ("ssh ada init", "needs the name"),
        ("tar c outside | ssh ada init a", "not in the archive"),
        ("echo 'a: [' | ssh ada validate", "manifest.yml"),
    ] {
        cluster.assert_refused(line, reason).await?;
    }
    cluster.dev.mark_passed();
    Ok(())
}

#[tokio::test]
async fn variables_are_set_and_pulled_over_ssh() -> Result<()> {
    require(&[need::SSH]);
    let cluster = SshCluster::open().await?;
    deploy(&cluster.dev, &application("shop", POSTGRES, "true")?).await?;

    let set = cluster.run(r#"ssh ada env set shop 'LOST=a\hush' "KEPT='b\c'" 2>&1"#).await?;
    let pulled = cluster.try_run("ssh ada env pull shop").await?.success()?;

    ensure!(set.contains("from the value of `LOST`"), "{set}");
    ensure!(!set.contains("value of `KEPT`") && !set.contains("hush"));
    ensure!(pulled.stdout.contains("ahush") && pulled.stdout.contains("15000"));
    ensure!(pulled.stderr.contains("-L 15000:db.shop."), "{pulled:?}");
    cluster.dev.mark_passed();
    Ok(())
}

#[tokio::test]
async fn invitation_link_signs_the_user_in() -> Result<()> {
    require(&[need::SSH]);
    let cluster = SshCluster::open().await?;

    for (pm, name) in [("pm", "grace"), ("ssh ada", "omar")] {
        let accept = format!(
            r#"link=$({pm} user invite {name} --role viewer --whole-cluster | grep -o 'http://paasmaker.*#.*')
            curl -fsSL --noproxy '*' -c {name}.jar -H 'Sec-Fetch-Site: same-origin' "$link" \
                -d "invitation=${{link#*#}}&password=four+green+words&again=four+green+words""#
        );

        cluster.assert_prints(&accept, name).await?;
    }
    cluster.dev.mark_passed();
    Ok(())
}

#[tokio::test]
async fn ssh_key_grants_only_the_permissions_of_its_user() -> Result<()> {
    require(&[need::SSH]);
    let cluster = SshCluster::open().await?;
    for name in ["shop", "payroll"] {
        deploy(&cluster.dev, &application(name, POSTGRES, "true")?).await?;
    }
    cluster.assert_refused("ssh laura status", "Permission denied").await?;
    cluster.assert_refused("pm user key add laura --user ada", "private key").await?;
    cluster.run("pm user invite laura --app shop; ssh ada user key add - --user laura <laura.pub").await?;

    cluster
        .run("echo 'create table t (a text); insert into t values ($$kept$$);' | ssh laura service import shop")
        .await?;
    cluster.assert_prints("ssh laura service export shop", "kept").await?;
    cluster.assert_prints("echo 'table t;' | ssh laura service shell shop", "kept").await?;
    let query = cluster.query("laura", "shop", "table t");
    cluster.assert_prints(&query, "kept").await?;

    ensure!(!cluster.run("ssh laura status; ssh laura service list").await?.contains("payroll"));
    ensure!(!cluster.run("ssh laura user key list").await?.contains("ada"));
    let api = cluster.dev.api()?.trim_start_matches("http://");
    for (line, reason) in [
        ("ssh laura service export payroll".to_owned(), "no application"),
        ("ssh laura run payroll -- true".to_owned(), "no application"),
        ("ssh laura user key add - --user ada <laura.pub".to_owned(), "ask an administrator"),
        (cluster.query("laura", "payroll", "select 1"), "administratively prohibited"),
        (format!("ssh laura -v -W {api}"), "administratively prohibited"),
        (format!("ssh laura -N -o ExitOnForwardFailure=yes -R 0:{api}"), "forwarding failed"),
        ("ssh laura -s sftp".to_owned(), "subsystem request failed"),
    ] {
        cluster.assert_refused(&line, reason).await?;
    }
    access_is_revoked(&cluster).await?;
    cluster.dev.mark_passed();
    Ok(())
}

#[tokio::test]
async fn ssh_key_of_an_administrator_cannot_destroy_a_protected_application() -> Result<()> {
    require(&[need::SSH]);
    let cluster = SshCluster::open().await?;
    deploy(&cluster.dev, &application("shop", POSTGRES, "true")?).await?;
    let query = |sql| cluster.query("ada", "shop", sql);
    cluster.run(&query("create table t as select $$kept$$")).await?;
    protect(&cluster.dev, "shop").await?;

    cluster.run(&query("drop table t")).await?;
    for line in ["ssh ada delete shop --yes", "ssh ada protect shop --off"] {
        cluster.assert_refused(line, "/approvals/").await?;
    }
    cluster.assert_refused("ssh ada protect --approver ada --data-dir data", "which a session does not have").await?;
    cluster.run("ssh ada protect shop --restore 1 --yes").await?;

    cluster.assert_prints(&query("table t"), "kept").await?;
    cluster.dev.mark_passed();
    Ok(())
}

async fn access_is_revoked(cluster: &SshCluster) -> Result<()> {
    cluster.run("pm user role laura viewer --app shop").await?;
    cluster.assert_refused(&cluster.query("laura", "shop", "select 1"), "administratively prohibited").await?;
    cluster.assert_refused("echo x | ssh laura deploy shop", "needs the role `developer`").await?;

    let removal = r#"ssh laura -v logs shop --follow >/dev/null 2>following &
        until grep -qs 'Sending command' following; do kill -0 $!; done
        pm user key remove $(pm user key list | awk '$2 == "laura" { print $1 }')
        ! wait $!"#;
    cluster.run(removal).await?;
    cluster.assert_refused("ssh laura status", "Permission denied").await
}

/// Ends the input of a session like an agent that dies: together with its other streams.
async fn truncated_input_changes_nothing(cluster: &SshCluster) -> Result<()> {
    fs::write(cluster.dev.directory().join("half"), "HALF=1\n")?;
    let (reader, errors) = std::io::pipe()?;
    drop(reader);

    let mut session = Command::new(pm_program()?);
    session.arg0("/run/paasmaker/pm").arg(SESSION_VERB).stderr(errors);
    session.env("XDG_CONFIG_HOME", cluster.dev.config_home());
    session.env(SESSION_COMMAND, "env import site -");
    session.stdin(fs::File::open(cluster.dev.directory().join("half"))?);

    ensure!(!session.status().await?.success());
    ensure!(!cluster.run("pm env list site").await?.contains("HALF"));
    session.stdin(fs::File::open(cluster.dev.directory().join("half"))?);
    ensure!(session.stderr(Stdio::null()).status().await?.success());
    Ok(())
}

mod gate {
    use super::*;

    #[tokio::test]
    async fn verbs_work_over_ssh_in_pipes_and_on_a_terminal() -> Result<()> {
        require(&[need::SSH]);
        let cluster = SshCluster::open().await?;
        let site = TestApp::site("site", "first")?;
        let git = format!("git -C '{}' -c user.name=Ada -c user.email=ada@example.test", site.argument()?);

        cluster
            .run(&format!(
                "{git} init -qb main; {git} add .; {git} commit -qm one; {git} archive HEAD | ssh ada deploy site"
            ))
            .await?;
        ensure!(body(&cluster.dev, "site").await? == "first");
        site.file("site/index.html", "second")?;
        cluster.run(&format!("{git} commit -qam two; {git} push ada:site main")).await?;
        ensure!(body(&cluster.dev, "site").await? == "second");

        let pipe_bytes = "head -c 20M /dev/urandom >noise; ssh ada run site -- cat <noise | cmp - noise";
        cluster.run(pipe_bytes).await?;
        let failed = cluster.try_run(r#"ssh ada "run site -- sh -c 'echo \$0 >&2; exit 7' 'a b;c'""#).await?;
        ensure!((failed.code, failed.stderr.trim()) == (Some(7), "a b;c"), "{failed:?}");
        let terminal = cluster.run("echo 'echo $((6 * 7)); exit' | ssh -tt ada run site -- sh").await?;
        ensure!(terminal.contains("42"), "{terminal}");

        cluster.run("ssh -tt ada run site -- test -t 0 -a -t 1").await?;
        cluster.run("echo hush | ssh ada env set site TOKEN; ssh ada cert authority cluster").await?;
        cluster.run("echo COLOR=blue | ssh ada env import site -; ssh ada scale site web=2").await?;
        cluster.assert_prints("ssh ada pm env list site", "COLOR").await?;
        cluster.assert_prints("ssh ada", "Usage: pm").await?;
        for verb in VERBS {
            cluster.run(&format!("ssh ada {verb}")).await?;
        }

        truncated_input_changes_nothing(&cluster).await?;

        let data = cluster.dev.data().join("secrets.json");
        for (line, reason) in [
            (format!("ssh ada env import site {}", data.display()), "could not read"),
            ("ssh ada agent".to_owned(), "which a session does not have"),
            ("ssh ada shim".to_owned(), "unrecognized subcommand"),
            ("ssh ada cluster backup file.tar".to_owned(), "would be deleted"),
            ("ssh ada deploy site".to_owned(), "there is none"),
            ("ssh ada delete site".to_owned(), "not a terminal"),
        ] {
            cluster.assert_refused(&line, reason).await?;
        }
        cluster.run("echo site | ssh -tt ada delete site").await?;
        cluster.dev.mark_passed();
        Ok(())
    }
}
