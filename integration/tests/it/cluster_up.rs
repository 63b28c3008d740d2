//! `pm up`, `pm cluster upgrade` and `pm cluster backup`, on servers that have nothing but systemd and `sshd`.

mod administrator;
mod buckets;
mod disasters;
mod encryption;
mod file_packs;
mod languages;
mod monthly;
mod patching;
mod recipes;
mod rented;
pub(crate) mod servers;
mod walkthroughs;
mod whole_application;

use std::fs;
use std::net::SocketAddr;
use std::time::Instant;

use anyhow::{Context as _, Result, ensure};
use common::api::{ClusterStatus, MemberPart};
use common::assignment::{HeartReport, Report};
use common::protocol::ProtocolVersion;
use integration::{Connection, Load, Released, eventually};
use node::tls::{NodeIdentity, Tls};
use pacemaker_client::Client;
use testing::{need, require, rounds};

use self::servers::Servers;
use crate::databases::bucket::{ACCESS_KEY, SECRET, serve_at};

/// The only release whose program works with this one.
pub(crate) const PREVIOUS_RELEASE: Released = Released { protocol: ProtocolVersion::PREVIOUS.0 };
const HELLO: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../manifests/hello");
const PACKAGING: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../packaging");
/// A site that shows the file `note` of its directory, as it was at the start.
const NOTES: &str = r#"
manifest: {format: 1}
application: {name: notes}
instances:
  - name: web
    startup:
      - {plugin: paasmaker.startup.shell, parameters: {commands: ["touch /data/files/note", "cp /data/files/note site/note.txt"]}}
    runtime: {plugin: paasmaker.runtime.static, version: 1, parameters: {document_root: site}}
services:
  - {name: files, plugin: paasmaker.service.filesystem}
"#;

fn ensure_contains(text: &str, expected: &[&str]) -> Result<()> {
    for part in expected {
        ensure!(text.contains(part), "`{part}` is missing in:\n{text}");
    }
    Ok(())
}

/// Runs the commands that a message suggests for a firewall.
async fn open_firewall(servers: &Servers, server: &str, message: &str) -> Result<()> {
    let commands: Vec<&str> = message.lines().filter(|line| line.contains("nft insert")).collect();
    ensure!(!commands.is_empty(), "{message}");
    servers.run(&format!("ssh {server} '{}'", commands.join("\n"))).await.map(drop)
}

async fn close_firewall(servers: &Servers, server: &str, open_ports: &str) -> Result<()> {
    let rules = format!(
        "table inet filter {{ chain input {{ type filter hook input priority 0; policy drop; \
         iif lo accept; ct state established accept; tcp dport {{ {open_ports} }} accept; }}; }}"
    );
    servers
        .run(&format!("echo '{rules}' | ssh {server} 'apt-get -qq install nftables </dev/null; nft -f -'"))
        .await
        .map(drop)
}

async fn status(servers: &Servers) -> Result<ClusterStatus> {
    servers.try_run("pm cluster status --format json").await?.completed()?.json()
}

/// The assignment that tells `client.sh` where the client alone is.
fn client_variable() -> Result<String> {
    let client = integration::pm_program()?.with_file_name("examples/pm-client");
    ensure!(client.is_file(), "build it first with `cargo build --example pm-client` (scripts/test does)");
    Ok(format!("client='{}'", client.display()))
}

/// A9, Y1, Y3
#[tokio::test]
async fn client_alone_takes_an_empty_server_to_an_application_with_a_database() -> Result<()> {
    let variables = client_variable()?;
    let servers = Servers::boot_with(1, servers::System::WithPrograms).await?;

    let steps = "install_the_client wrong_programs_are_refused up_and_deploy logs_and_shells tunnel upgrade";
    servers.run_steps("client.sh", &variables, steps).await?;

    let steps = "projects settings releases crons repositories services traffic notifications accounts workspaces \
                 machines leave every_verb_has_run";
    servers.run_steps("verbs.sh", &variables, steps).await
}

/// S6, S8
#[tokio::test]
async fn servers_are_installed_over_a_bad_connection_and_uninstalled_without_a_trace() -> Result<()> {
    let servers = Servers::boot_with(2, servers::System::WithPrograms).await?;
    fs::create_dir_all(servers.directory().join("notes/site"))?;
    fs::write(servers.directory().join("notes/site/index.html"), "notes")?;
    fs::write(servers.directory().join("notes/manifest.yml"), NOTES)?;

    let steps = "install_over_a_bad_connection needed_node_is_refused drained_node_is_uninstalled \
                 data_stays_and_comes_back older_server_keeps_what_is_unknown";
    servers.run_steps("uninstall.sh", ":", steps).await
}

/// After the first server has died, commands neither wait for it nor print its address.
async fn first_server_is_forgotten(servers: &Servers) -> Result<()> {
    servers.network.cut_power(&[1])?;
    servers.run("until pm node list | grep down; do sleep 0.2; done").await?;
    let login = servers
        .run("grep answered .config/paasmaker/login.json; pm user invite laura --in default | grep 'pm login'")
        .await?;
    ensure!(!login.contains(&servers.port(1, 4250).to_string()), "{login}");

    let advice = format!("`pm cluster hostname {}`", servers.hostname(2));
    ensure_contains(&servers.run("pm up --minimal two three").await?, &[&advice, "will work when HTTP does"])
}

/// Runs a command while each of three machines gets requests, none of which may fail.
async fn run_under(servers: &Servers, command: &str, load: fn(SocketAddr, &str) -> Load) -> Result<String> {
    let host = "web.hello.default.example.test";
    let loads = [1, 2, 3].map(|machine| load(servers.port(machine, 80), host));
    let output = servers.run(command).await?;
    for load in loads {
        load.wait_for(100).await?;
        load.stop().await.all_answered()?;
    }
    Ok(output)
}

async fn upgrade_from_the_previous_release() -> Result<()> {
    require(&[need::RELEASED_PROGRAMS]);
    let servers = Servers::boot(4).await?;
    let released = PREVIOUS_RELEASE.program(servers.directory())?;

    let api = servers.port(1, 4250);
    let manual_setup = format!(
        r#"old={}
        for server in one two three; do
            ssh $server 'cat >/usr/local/bin/pm; chmod +x /usr/local/bin/pm' <$old
            ssh $server 'cat >/etc/systemd/system/paasmaker.service' <{PACKAGING}/paasmaker.service
            echo 'router_port: 80' | ssh $server 'mkdir /etc/paasmaker; cat >/etc/paasmaker/paasmaker.yml'
        done
        ssh one 'pm cluster init --hostname example.test && systemctl start paasmaker'
        mkdir -p .config/paasmaker; ssh one cat .config/paasmaker/login.json >.config/paasmaker/login.json
        until $old --url https://{api} node list; do sleep 0.2; done
        for server in two three; do
            token=$($old cluster token --roles pacemaker,heart,router | grep -o '[^ ]*$')
            echo "join: $token" | ssh $server 'cat >>/etc/paasmaker/paasmaker.yml; systemctl start paasmaker'
        done"#,
        released.display()
    );
    servers.run(&manual_setup).await?;
    eventually("three pacemakers vote", || async {
        let members = status(&servers).await.ok()?.members;
        (members.iter().filter(|member| member.part == MemberPart::Voter).count() == 3).then_some(())
    })
    .await?;

    servers.run(&format!("{0} deploy {HELLO}; {0} scale hello web=3", released.display())).await?;
    let before = status(&servers).await?;

    let output = run_under(&servers, "pm cluster upgrade", |router, host| Load::start(router, host, 2)).await?;

    let last_upgrade = output.lines().rfind(|line| line.contains("upgrading"));
    let leader = before.leader.context("a leader")?;
    let expected = format!("node {leader} from 0.1.0");
    ensure_contains(last_upgrade.unwrap_or_default(), &[&expected, " to 0.1.0+"])?;
    ensure!(status(&servers).await?.protocol > before.protocol);

    ensure_contains(&servers.run("pm cluster upgrade").await?, &["already runs"])?;

    for _ in 0..rounds(0, 0, 4) {
        servers.run("echo newer >>bin/pm").await?;
        run_under(&servers, "pm cluster upgrade", |router, host| Load::start_unpaced(router, host, 4)).await?;
    }

    ensure_contains(&servers.run("pm up --minimal --add four").await?, &["4 machines"])?;
    ensure!(status(&servers).await?.members.len() == 3);
    servers.serves(4, ("web.hello.default.example.test", "/"), "Hello").await
}

#[tokio::test]
async fn upgrade_is_refused_while_a_node_is_too_old_or_down() -> Result<()> {
    require(&[need::RELEASED_PROGRAMS]);
    let servers = Servers::boot(2).await?;
    let released = PREVIOUS_RELEASE.program(servers.directory())?;
    servers.run(&format!("{} up --minimal one two; ssh two systemctl stop paasmaker", released.display())).await?;
    let show_state = "for server in one two; do
            ssh $server 'systemctl show -p MainPID paasmaker; ls -iR /usr/local/bin /usr/local/lib'
        done";
    let before = servers.run(show_state).await?;

    servers.run("until pm node list | grep -E 'down|stopped'; do sleep 0.2; done").await?;
    let while_down = servers.try_run("pm cluster upgrade").await?.failure()?.stderr;
    report_as_node_two(&servers, ProtocolVersion(6)).await?;
    let while_old = servers.try_run("pm cluster upgrade").await?.failure()?.stderr;

    ensure_contains(&while_down, &["node 2 is ", "nothing was changed"])?;
    ensure_contains(&while_old, &["node 2 (", "has protocol version 6", "nothing was changed", "install the new pm"])?;
    ensure!(servers.run(show_state).await? == before);
    ensure!(status(&servers).await?.protocol == ProtocolVersion::PREVIOUS);
    Ok(())
}

/// Sends one report in the name of the second server's heart, as a program with this protocol version does.
async fn report_as_node_two(servers: &Servers, protocol: ProtocolVersion) -> Result<()> {
    let read = async |name: &str| servers.run(&format!("ssh two cat /var/lib/paasmaker/tls/{name}")).await;
    let identity = NodeIdentity::new(read("node.pem").await?, read("node.key").await?, read("ca.pem").await?)?;
    let report = Report {
        cluster: identity.cluster.clone(),
        node: identity.node,
        heart: Some(HeartReport { protocol, ..HeartReport::default() }),
        router: None,
    };

    let client = Client::with_tls(&[format!("https://{}", servers.port(1, 4250))], &Tls::new(identity)?)?;
    client.report(&report).await?;
    Ok(())
}

#[tokio::test]
async fn a_cluster_and_its_data_come_back_after_every_machine_is_lost() -> Result<()> {
    let servers = Servers::boot(3).await?;
    let directory = servers.directory();
    fs::create_dir_all(directory.join("notes/site"))?;
    fs::write(directory.join("notes/site/index.html"), "notes")?;
    fs::write(directory.join("notes/manifest.yml"), NOTES)?;
    fs::create_dir_all(directory.join("buckets/backups"))?;
    let bucket = serve_at(&directory.join("buckets"), servers.network.observer()).await?;

    let output = servers
        .run(&format!(
            r#"pm up --minimal one
            pm deploy notes
            echo hush-4711 | pm env set notes TOKEN
            pm run notes -- sh -c 'echo remember >/data/files/note'
            pm service backup notes files
            pm cluster status >status || grep 'All copies of .* node 1.*pm cluster bucket' status
            pm cluster backup --skip-services cluster.tar
            pm cluster backup cluster.tar
            echo "{SECRET}" | pm cluster bucket s3://backups/cluster --endpoint http://{bucket} --access-key {ACCESS_KEY}
            echo 'a long passphrase' | pm cluster backup --every 1d --no-encrypt
            cp buckets/backups/cluster/clusters/*/*.tar locked.tar
            grep -q 'PRIVATE KEY' cluster.tar
            if grep -q 'PRIVATE KEY\|hush-4711' locked.tar; then exit 1; fi
            pm run notes -- sh -c 'echo more >>/data/files/note'
            pm service backup notes files"#
        ))
        .await?;
    ensure_contains(
        &output,
        &[
            "Wrote and checked cluster.tar",
            "All copies of `files` of `notes`",
            "lacks the changes to `files` of `notes` since",
            "backed up the services of `notes`",
            "s3://backups/cluster/clusters/",
        ],
    )?;

    for (line, reason) in [
        ("pm up --minimal two --restore cluster.tar --yes", "still running"),
        ("pm up --minimal one --restore cluster.tar --yes", "may have newer data"),
        ("head -c -2000 cluster.tar >half.tar; pm up --minimal two --restore half.tar --yes", "incomplete"),
        ("echo 'another passphrase' | pm up --minimal two --restore locked.tar --yes", "passphrase is wrong"),
    ] {
        ensure_contains(&servers.try_run(line).await?.failure()?.stderr, &[reason])?;
    }
    servers.network.cut_power(&[1])?;

    let restore = "echo 'a long passphrase' | pm up --minimal two three --restore locked.tar --yes";
    let output = servers.run(restore).await?;

    ensure_contains(&output, &["removing the lost node 1", "into `files` of `notes`. The data is from", "2 machines"])?;
    let host = format!("web.notes.default.{}", servers.hostname(2));
    // The last line is in a backup that is newer than the cluster's.
    servers.serves(3, (&host, "/note.txt"), "remember\nmore").await?;
    ensure_contains(&servers.run("pm run notes -- printenv TOKEN").await?, &["hush-4711"])?;

    // A second run must not replace what was written since.
    servers.run("pm run notes -- sh -c 'echo later >/data/files/note'").await?;
    ensure_contains(&servers.try_run(restore).await?.failure()?.stderr, &["may have newer data"])?;
    servers.run("pm up --minimal two three; pm restart notes").await?;
    let mut connection = Connection::open(servers.port(2, 80)).await?;
    ensure_contains(&connection.get(&host, "/note.txt").await?.text(), &["later"])
}

mod gate {
    use super::*;

    #[tokio::test]
    async fn an_empty_server_serves_an_application_and_later_gets_a_domain() -> Result<()> {
        let servers = Servers::boot(1).await?;
        let generated_host = format!("web.hello.default.{}", servers.hostname(1));

        let started = Instant::now();
        let output = servers.run("pm up --minimal one").await?;
        servers.run(&format!("pm deploy {HELLO}")).await?;
        servers.serves(1, (&generated_host, "/"), "Hello").await?;
        println!("from nothing to the first response: {:?}\n{output}", started.elapsed());
        let console = format!("Console  https://paasmaker.{}/", servers.hostname(1));
        ensure_contains(
            &output,
            &[&console, "`pm runtime add network`", "HTTP     works", "HTTPS    works, but browsers warn"],
        )?;

        let show_state =
            "ssh one 'systemctl show -p MainPID paasmaker; ls -i /usr/local/bin/pm'; pm user token list | wc -l";
        let before = servers.run(show_state).await?;
        let again = servers.run("pm up --minimal one").await?;
        ensure!(!again.contains("one: "), "{again}");
        ensure!(servers.run(show_state).await? == before);
        ensure_contains(&servers.run("ssh one 'pm up --minimal && pm status'").await?, &["hello"])?;

        servers.run("pm user invite laura --role viewer --whole-cluster; pm user key add key.pub --user laura").await?;
        ensure_contains(&servers.run("ssh -p 2222 pm@one status").await?, &["hello"])?;

        let load = Load::start(servers.port(1, 80), &generated_host, 2);
        load.wait_for(10).await?;

        servers.run("pm cluster hostname apps.example.test").await?;
        servers.serves(1, ("web.hello.default.apps.example.test", "/"), "Hello").await?;
        for hostname in ["apps.example.test", &servers.hostname(1)] {
            servers.serves(1, (&format!("paasmaker.{hostname}"), "/readyz"), "ready").await?;
        }
        load.stop().await.all_answered()
    }

    #[tokio::test]
    async fn the_previous_release_is_upgraded_without_losing_a_request() -> Result<()> {
        upgrade_from_the_previous_release().await
    }
}

mod soak {
    use super::*;

    #[tokio::test]
    async fn interrupted_runs_firewalls_and_nginx_do_not_prevent_three_pacemakers() -> Result<()> {
        let servers = Servers::boot(3).await?;
        close_firewall(&servers, "one", "22").await?;
        close_firewall(&servers, "two", "22, 4250").await?;
        let nginx = format!("ip netns exec {} nginx -e stderr -c $PWD/nginx.conf", servers.network.namespace(3));
        let configure = |server: &str| {
            let text = format!(
                "pid {}/nginx.pid; events {{}} http {{ access_log off; {server}\n}}",
                servers.directory().display()
            );
            fs::write(servers.directory().join("nginx.conf"), text)
        };
        configure("server { listen 80; }")?;
        servers.run(&format!("{nginx} >/dev/null 2>&1")).await?;

        // Each run is killed, with its `ssh`, as soon as it has begun a step.
        for step in ["uploading", "creating"] {
            let line = format!(
                "setsid pm up --minimal one 2>log & until grep -qs {step} log; do kill -0 $!; done; kill -9 -- -$!; \
                 rm log"
            );
            servers.run(&line).await?;
        }

        for blocked in ["one", "one", "two"] {
            let error = servers.try_run("pm up --minimal one two three").await?.failure()?.stderr;
            ensure_contains(&error, &["A firewall", blocked])?;
            let (_, remainder) = error.split_once(&format!(" {blocked}. Open")).context(error.clone())?;
            open_firewall(&servers, blocked, remainder.split("A firewall").next().unwrap_or_default()).await?;
        }
        let output = servers.run("pm up --minimal one two three").await?;

        let members = status(&servers).await?.members;
        ensure!(members.iter().filter(|member| member.part == MemberPart::Voter).count() == 3, "{members:?}");
        ensure_contains(&output, &["two is behind a firewall that blocks visitors", "three uses port 4253"])?;
        open_firewall(&servers, "two", &output).await?;

        let server_block: Vec<&str> = output
            .lines()
            .skip_while(|line| line.trim() != "server {")
            .take_while(|line| line.starts_with("    "))
            .collect();
        configure(&server_block.join("\n"))?;
        servers.run(&format!("{nginx} -s reload; pm deploy {HELLO}")).await?;

        let host = format!("web.hello.default.{}", servers.hostname(1));
        for machine in 1..=3 {
            servers.serves(machine, (&host, "/"), "Hello").await?;
        }
        ensure_contains(&output, &["Visitors survive the loss of a server only if"])?;
        first_server_is_forgotten(&servers).await
    }

    #[tokio::test]
    async fn upgrade_stops_at_a_machine_that_stays_down_and_explains_how_to_revert() -> Result<()> {
        let servers = Servers::boot(2).await?;
        servers.run(&format!("pm up --minimal one two; pm deploy {HELLO}; echo newer >>bin/pm")).await?;
        let show_checksum = "ssh one sha256sum /usr/local/bin/pm";
        let before = servers.run(show_checksum).await?;

        // This simulates a new program that does not work on this machine.
        let refusal = r"[Service]\nExecStartPre=sh -c \x22! tail -c 6 /usr/local/bin/pm | grep -q newer\x22\n";
        let units = "/etc/systemd/system/paasmaker.service.d";
        servers.run(&format!("printf '{refusal}' | ssh two 'mkdir -p {units}; cat >{units}/refusal.conf'")).await?;

        let error = servers.try_run("pm cluster upgrade").await?.failure()?.stderr;

        ensure!(servers.run(show_checksum).await? == before, "the leader was changed");
        let (_, rollback) = error.split_once("on two, as root: ").context(error.clone())?;
        fs::write(servers.directory().join("back"), rollback.lines().next().unwrap_or_default())?;
        servers.run("ssh two sh <back").await?;
        servers.serves(2, (&format!("web.hello.default.{}", servers.hostname(1)), "/"), "Hello").await
    }
}
