//! `pm dev`: runs a whole cluster in one process, in the foreground.
//!
//! ```text
//! lock the data directory ─► start the roles ─► log in ─► deploy ─► wait for a signal
//! ```

mod isolation;
mod probe;
mod trust;

use std::io::IsTerminal as _;
use std::path::{Path, PathBuf};

use agent::dev::{Addresses, DataDirectory, RunningNode, Settings};
use agent::process::{self, ExitSignal, Signals};
use agent::{NodeSettings, PortRange, Roles, applications};
use clap::{Args, ValueHint};
use client::commands::console;
use client::commands::deploy::{DeployOutput, Deployment};
use client::connection::Connection;
use client::connection::access::{Access, GlobalArguments};
use client::connection::credentials::log_in;
use client::error::{CommandError, CommandResult};
use client::terminal::output::Output;
use client::terminal::progress::{Progress, write_stderr};
use client::terminal::suggestion::with_workspace;
use client::terminal::{browser, value};
use futures_util::TryFutureExt as _;

use super::agent::stop_applications;
use crate::configuration::flags::SandboxArguments;
use crate::error::{NodeError, explain};

/// Arguments of `pm dev`.
#[derive(Debug, Args)]
#[command(after_long_help = "\
Ctrl-C stops the cluster and the applications. If the cluster ends in any other way (SIGTERM, a crash, kill -9),
the applications keep running, and `pm dev` in the same directory takes them over again; `pm dev --stop` stops
them.
With --format json, stdout has one object with the addresses once the cluster is up and, with --deploy, a second
one with what was deployed.
The limit on open files is raised as far as the system allows; applications inherit it.")]
pub(crate) struct DevArguments {
    /// Deploy this directory once the cluster is up, and print its URL.
    #[arg(long, value_name = "DIR", value_parser = value::path(), value_hint = ValueHint::DirPath)]
    deploy: Option<PathBuf>,
    /// The data directory; created if it does not exist.
    #[arg(
        long,
        value_name = "DIR",
        default_value = ".paasmaker",
        value_parser = value::path(),
        value_hint = ValueHint::DirPath
    )]
    data_dir: PathBuf,
    /// Do not open the console in the browser.
    #[arg(long)]
    no_browser: bool,
    /// The port of the API on 127.0.0.1; 0 chooses a free one.
    #[arg(long, value_name = "PORT", default_value_t = 4250, value_parser = value::port)]
    api_port: u16,
    /// The port of the router on 127.0.0.1; 0 chooses a free one.
    #[arg(long, value_name = "PORT", default_value_t = 4253, value_parser = value::port)]
    router_port: u16,
    /// Serve https too, with certificates that the cluster signs itself.
    #[arg(long)]
    tls: bool,
    /// The https port of the router on 127.0.0.1; 0 chooses a free one.
    #[arg(long, value_name = "PORT", default_value_t = 4254, requires = "tls", value_parser = value::port)]
    https_port: u16,
    /// Serve SSH on this port of 127.0.0.1.
    #[arg(long, value_name = "PORT", value_parser = value::port)]
    ssh_port: Option<u16>,
    /// The range of ports for instances.
    ///
    /// Keep it below 32768, so that no outgoing connection can take one of these ports.
    #[arg(long, value_name = "FIRST-LAST", default_value = "20000-23999")]
    instance_ports: PortRange,
    /// The domain that generated hostnames end with; fixed by the first start in a data directory.
    #[arg(long, value_name = "HOSTNAME", default_value = "localhost")]
    cluster_hostname: String,
    /// A tag of the machine, for placement and PM_METADATA; may be repeated.
    #[arg(long = "tag", value_name = "KEY=VALUE", value_delimiter = ',')]
    tags: Vec<agent::NodeTag>,
    /// The zone of the machine, for placement.
    #[arg(long)]
    zone: Option<String>,
    /// The number of seconds in which a new release can be rolled back automatically. The first start sets it.
    #[arg(long, value_name = "SECONDS", hide = true)]
    watch_window: Option<u64>,
    #[command(flatten)]
    sandboxes: SandboxArguments,
    /// Print log entries of level info too.
    ///
    /// By default, only warnings are printed; the file pm.log in the data directory has everything.
    #[arg(long)]
    verbose: bool,
    /// Stop the applications that still run from the data directory, and exit.
    #[arg(long, conflicts_with = "deploy")]
    stop: bool,
}

/// The action that the error message names when a role ends.
const ACTION: &str = "keep the cluster running";

/// Runs the cluster until a signal arrives, or stops the applications of an earlier run.
pub(crate) fn run(arguments: &DevArguments, global: &GlobalArguments) -> CommandResult {
    if arguments.stop {
        let data = DataDirectory::lock_existing(&arguments.data_dir).map_err(explain)?;
        return stop_applications(&data, Output::new(global.format));
    }

    let data = DataDirectory::lock(&arguments.data_dir).map_err(explain)?;
    process::run(&data.log(), arguments.verbose, run_in_foreground(arguments, global, &data).map_err(NodeError))
        .map_err(|NodeError(error)| error)
}

fn settings(arguments: &DevArguments, data: &DataDirectory) -> Settings {
    Settings {
        api_port: arguments.api_port,
        router_port: arguments.router_port,
        https_port: arguments.tls.then_some(arguments.https_port),
        ssh_port: arguments.ssh_port,
        instance_ports: arguments.instance_ports.clone(),
        cluster_hostname: arguments.cluster_hostname.clone(),
        watch_window: arguments.watch_window,
        tags: arguments.tags.iter().map(|tag| (tag.key.clone(), tag.value.clone())).collect(),
        manual: crate::embedded_manual::MANUAL,
        zone: arguments.zone.clone(),
        sandboxes: NodeSettings::from(arguments.sandboxes.clone()).sandboxes(vec![data.path().to_owned()]),
    }
}

async fn run_in_foreground(arguments: &DevArguments, global: &GlobalArguments, data: &DataDirectory) -> CommandResult {
    let mut signals = Signals::listen().map_err(explain)?;
    let output = Output::new(global.format);
    let mut roles = Roles::new();
    let settings = settings(arguments, data);

    let started = tokio::select! {
        node = RunningNode::start(&settings, data, &mut roles) => node.map(Ok),
        signal = signals.next() => Ok(Err(signal)),
    };
    #[cfg(test)]
    roles.watch("faulty role", host::spawn(tests::panic()));
    let node = match started {
        Ok(Ok(node)) => node,
        // Applications of an earlier process may be running, and a heart that has started may have started more.
        Ok(Err(signal)) => return shut_down(signal, roles, data, output, &mut signals).await,
        Err(error) => {
            roles.abandon().await;
            return Err(explain(error));
        }
    };

    if let Err(error) = log_in(&node.addresses.api, &node.administrator_token, None) {
        // The cluster is usable without a login: PM_URL and PM_TOKEN do the same.
        write_stderr(error.human().trim_end());
    }
    if arguments.tls {
        trust::set_up_tls(&node, data.path()).await?;
    }

    // From here on, programs that wait for the port can run `pm`.
    node.port.ready();
    // Written last: programs that wait for this file expect everything else to be ready.
    if let Err(error) = data.save_addresses(&node.addresses) {
        // This failure is not fatal. The disk may be full, and freeing space takes a running cluster.
        write_stderr(explain(error).human().trim_end());
    }
    announce(&node.addresses, data.path(), output)?;

    let early_signal = {
        let access = Access::plain(&node.addresses.api, &node.administrator_token);
        let connection = Connection::to(access, global.workspace.clone(), output)?;
        show_console(arguments, &connection).await;
        let router = node.addresses.router.clone();
        let work = first_deployment(arguments, &connection, &router);
        tokio::select! {
            // Ctrl-C stops the whole cluster, not only the wait for the deployment.
            biased;
            signal = signals.next() => Ok(Some(signal)),
            result = work => result.map(|()| None),
            failure = roles.failure(ACTION) => Err(explain(failure)),
        }
    };

    let outcome = match early_signal {
        Ok(None) => tokio::select! {
            signal = signals.next() => Ok(signal),
            failure = roles.failure(ACTION) => Err(explain(failure)),
        },
        Ok(Some(signal)) => Ok(signal),
        Err(error) => Err(error),
    };

    match outcome {
        Ok(signal) => shut_down(signal, roles, data, output, &mut signals).await,
        Err(error) => {
            roles.abandon().await;
            Err(error)
        }
    }
}

/// Opens the console if a person is at the terminal.
async fn show_console(arguments: &DevArguments, connection: &Connection) {
    let is_interactive = !connection.output.is_json() && std::io::stderr().is_terminal();
    if is_interactive && !arguments.no_browser && browser::is_available() {
        let url = console::local(&connection.url);
        console::open_signed_in(&connection.client, &url).await;
    }
}

/// Deploys the directory of `--deploy`. After a failure, the cluster keeps running, so that the user can fix it.
async fn first_deployment(arguments: &DevArguments, connection: &Connection, router: &str) -> CommandResult {
    isolation::warn_without_sandboxes(connection).await;
    let output = connection.output;
    let Some(directory) = &arguments.deploy else {
        return Ok(());
    };

    let deployment = Deployment::of_directory(directory.clone());
    let deploy_and_probe = async {
        let deployed = deployment.deploy(connection).await.map_err(|error| error.consent_with("pm deploy --yes"))?;
        // Workers have no URL. Anything else gets one request, as from a browser.
        let status = match deployed.urls.first() {
            Some(url) => Some(probe::get_status(router, url).await.map_err(|error| {
                error.next(format!(
                    "`pm why {}` explains its state",
                    with_workspace(deployed.application.as_str(), &connection.workspace)
                ))
            })?),
            None => None,
        };
        Ok::<_, CommandError>((deployed, status))
    };

    match deploy_and_probe.await {
        Ok((deployed, status)) => output.result(&deployed, |deployed| describe_deployment(deployed, status)),
        Err(error) => {
            let text = if output.is_json() { error.json() } else { error.human() };
            write_stderr(text.trim_end());
            let next = "The cluster is still running: correct the problem, and run `pm deploy`.";
            connection.inform(next);
            Ok(())
        }
    }
}

fn describe_deployment(deployed: &DeployOutput, status: Option<u16>) -> String {
    let DeployOutput { version, application, .. } = deployed;
    match status {
        None => format!("Release {version} of `{application}` is running, without a hostname."),
        Some(status) => {
            format!("Release {version} of `{application}` answers (status {status}):\n{}", deployed.urls.join("\n"))
        }
    }
}

fn announce(addresses: &Addresses, data: &Path, output: Output) -> CommandResult {
    if output.is_json() {
        return output.result(addresses, |_| String::new());
    }

    let https = addresses.https.as_ref().map_or_else(String::new, |https| {
        let root = data.join(trust::ROOT_CERTIFICATE_FILE);
        format!("Https   {https}, once browsers trust {}\n", root.display())
    });
    write_stderr(&format!(
        "Console {}/ (`pm console` opens it signed in)\nAPI     {}\nRouter  {}\n{https}Data    {}\n\
         Ctrl-C ends the cluster and stops the applications.",
        console::local(&addresses.api),
        addresses.api,
        addresses.router,
        data.display()
    ));
    Ok(())
}

async fn shut_down(
    signal: ExitSignal,
    roles: Roles,
    data: &DataDirectory,
    output: Output,
    signals: &mut Signals,
) -> CommandResult {
    let roles_stopped = roles.stop().await.map_err(explain);
    // Runs even if a role failed, because nothing else would stop the applications later.
    end_applications(signal, data, output, signals).await.and(roles_stopped)
}

async fn end_applications(
    signal: ExitSignal,
    data: &DataDirectory,
    output: Output,
    signals: &mut Signals,
) -> CommandResult {
    let progress = Progress::new(output);
    let heart = data.role("heart");
    let running = applications::running(&heart);
    if running.is_empty() {
        return Ok(());
    }

    let print_running = || {
        progress.line(&format!(
            "{} application processes keep running; `pm dev` takes them over again, `pm dev --stop` stops them.",
            running.len()
        ));
    };

    match signal {
        ExitSignal::Terminate => print_running(),
        ExitSignal::Interrupt => {
            progress.line(&format!(
                "Stopping {} application processes (Ctrl-C again leaves them running) …",
                running.len()
            ));
            tokio::select! {
                stopped = applications::stop(&heart, &running) => stopped.map_err(explain)?,
                _ = signals.next() => print_running(),
            }
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use std::io::{BufRead as _, BufReader};
    use std::process::{Command, Stdio};
    use std::time::{Duration, Instant};

    use clap::Parser;

    use super::*;

    #[derive(Parser)]
    struct Arguments<T: Args> {
        #[command(flatten)]
        inner: T,
    }

    /// The variable with the data directory of the process that panics.
    const DATA_DIRECTORY_VARIABLE: &str = "PM_TEST_PANIC_DATA";
    const PANIC_MESSAGE: &str = "a role has a fault";

    /// An extra role, for the `pm dev` that a test runs.
    pub(super) fn panic() -> impl Future<Output = Result<(), !>> {
        std::future::poll_fn(|_| panic!("{PANIC_MESSAGE}"))
    }

    /// Runs as the process whose role panics: this test's program, started again with a data directory.
    fn run_dev_with_panicking_role(data: &str) {
        let options = ["dev", "--api-port=0", "--router-port=0", "--instance-ports=21000-21001"];
        let verb = Arguments::<DevArguments>::parse_from(options.into_iter().chain(["--data-dir", data]));
        let global = Arguments::<GlobalArguments>::parse_from(["pm"]);
        run(&verb.inner, &global.inner).unwrap();
    }

    #[test]
    fn a_role_that_panics_ends_the_process_within_a_second() {
        if let Ok(data) = std::env::var(DATA_DIRECTORY_VARIABLE) {
            return run_dev_with_panicking_role(&data);
        }

        let directory = tempfile::tempdir().unwrap();
        let mut child = Command::new(std::env::current_exe().unwrap())
            .args(["--exact", "--nocapture"])
            .arg("commands::dev::tests::a_role_that_panics_ends_the_process_within_a_second")
            .env(DATA_DIRECTORY_VARIABLE, directory.path().join("data"))
            // Resolving a backtrace takes seconds in a debug build.
            .env("RUST_BACKTRACE", "0")
            .env("XDG_CONFIG_HOME", directory.path())
            .stdout(Stdio::null())
            .stderr(Stdio::piped())
            .spawn()
            .unwrap();
        let has_printed_message = BufReader::new(child.stderr.take().unwrap())
            .lines()
            .map_while(Result::ok)
            .any(|line| line.contains(PANIC_MESSAGE));
        let panicked = Instant::now();

        let status = child.wait().unwrap();

        assert!(has_printed_message);
        assert_eq!(status.code(), Some(101));
        testing::check_speed("the exit", panicked.elapsed(), Duration::from_secs(1));
    }
}
