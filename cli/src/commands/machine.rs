//! `pm machine`: the steps of `pm up`, `pm cluster upgrade` and `uninstall` that run on a server, as root.
//!
//! [`client::commands::machine`] declares the steps, and how they are sent. `room` is a verb of its own, which changes
//! the machine with the same tools.

mod changes;
mod facts;
mod membership;
pub(crate) mod room;
mod service;
mod uninstall;

use std::io::{self, BufRead as _};

use client::commands::machine::{Step, StepError, find_pacemaker, firewall};
use client::connection::access::GlobalArguments;
use client::error::{CommandError, CommandResult};
use client::terminal::output::Output;
use heart::machine::software;
use serde_json::{Value, json};

use self::changes::Changes;

/// Carries out the step on standard input.
pub(crate) async fn run(global: &GlobalArguments) -> CommandResult {
    let action = "read the step";
    let mut line = String::new();
    io::stdin().lock().read_line(&mut line).map_err(|error| CommandError::file(action, &error))?;
    let step = serde_json::from_str(&line).map_err(|_| CommandError::usage(action, "this verb is only for `pm up`"))?;

    let response = execute(step, global).await.map_err(|error| StepError {
        code: error.code.clone(),
        action: error.action.clone(),
        reason: format!("{}\n{}", error.reason, error.rendered),
        next: error.next.clone(),
    });
    Output::new(global.format).bytes(format!("\n{}\n", json!(response)).as_bytes())
}

async fn execute(step: Step, global: &GlobalArguments) -> CommandResult<Value> {
    let not_recorded = |error| CommandError::file("record the changes to the machine", &error);
    if matches!(step, Step::Install | Step::AddSoftware { .. }) {
        Changes::begin(service::has_unit()).map_err(not_recorded)?;
    }

    Ok(match step {
        Step::Inspect => json!(facts::inspect()?),
        Step::Install => json!(service::install(facts::read_node_facts()?.is_some())?),
        Step::FindMissing { names } => {
            let missing = software::missing_packages(&names);
            json!(missing.map_err(|error| CommandError::file("look for packages", &error))?)
        }
        Step::AddSoftware { names } => match software::install(&names) {
            Ok(packages) => json!(Changes::add_packages(packages).map_err(not_recorded)?),
            Err(error) => json!(error.to_string()),
        },
        Step::Create { hostname } => json!(membership::create(&hostname)?),
        Step::Restore { made, passphrase } => {
            json!(Box::pin(membership::restore(made, passphrase.as_ref())).await?)
        }
        Step::EndRestore => json!(membership::end_restore()?),
        Step::FindPacemaker { apis, fingerprint } => {
            json!(find_pacemaker(&apis, &fingerprint).await)
        }
        Step::Join { token } => json!(membership::join(&token).await?),
        Step::Start => json!(service::start(&facts::data_directory()?).await?),
        Step::CreateToken { name, ttl } => {
            json!(membership::create_token(name, ttl, global).await?)
        }
        Step::Probe { addresses } => json!(firewall::find_blocked(addresses).await),
        Step::ListNodes => match super::agent::connect(&facts::data_directory()?, global) {
            Ok(connection) => json!(connection.client.nodes().await.ok()),
            Err(_) => Value::Null,
        },
        Step::Uninstall(choice) => json!(uninstall::run(choice).await?),
        Step::Upgrade => json!(service::upgrade(&facts::data_directory()?).await?),
    })
}
