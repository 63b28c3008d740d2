//! Deploys and deletes the trial application.

use std::fs;
use std::net::SocketAddr;

use common::api::InstanceView;
use common::api::applications::DELETE;
use common::api::network::TRIAL_APPLICATION;
use serde_json::json;

use crate::commands::deploy::Deployment;
use crate::connection::Connection;
use crate::connection::follow::follow;
use crate::connection::queue::wait_for;
use crate::error::{CommandError, CommandResult};

pub(super) const ACTION: &str = "run a trial instance";
/// The memory limit of a trial instance.
pub(super) const MEMORY_BYTES: u64 = 128 << 20;
/// The name of the trial's only instance type, and the text of its page.
pub(super) const TRIAL_TYPE: &str = "trial";

/// The running application.
pub(super) struct Trial {
    pub(super) url: String,
    pub(super) instances: Vec<InstanceView>,
    /// True in an isolated cluster.
    pub(super) is_confined: bool,
}

impl Trial {
    /// Starts `quantity` instances, which the cluster spreads over its nodes. They try to connect to `target`, and to
    /// the `closed` addresses of an isolated cluster.
    pub(super) async fn deploy(
        connection: &Connection,
        quantity: usize,
        target: &common::node_settings::Endpoint,
        closed: Option<&[SocketAddr]>,
    ) -> CommandResult<Self> {
        // An interrupted check leaves its application behind.
        delete(connection).await?;

        let is_confined = closed.is_some();
        let closed: Vec<String> =
            closed.into_iter().flatten().map(|address| format!("{}:{}", address.ip(), address.port())).collect();
        let env = json!({
            "TARGET_HOST": target.host,
            "TARGET_PORT": target.port.to_string(),
            "NODE_APIS": closed.join(" "),
        });
        // With `port`, an instance gets its own network, which depends on more of the machine.
        let manifest = json!({
            "manifest": { "format": 1 },
            "application": { "name": TRIAL_APPLICATION, "env": env },
            "instances": [{
                "name": TRIAL_TYPE,
                "quantity": quantity.max(1),
                "port": 8080,
                "limits": { "memory": format!("{}M", MEMORY_BYTES >> 20) },
                "runtime": {
                    "plugin": common::manifest::runtime::SHELL,
                    "version": 1,
                    "parameters": { "launch_command": "bash trial.sh" },
                },
            }],
        });

        let failed = |error| CommandError::file(ACTION, &error);
        let directory = tempfile::tempdir().map_err(failed)?;
        for (name, text) in [
            ("manifest.yml", manifest.to_string().as_str()),
            ("trial.sh", include_str!("trial.sh")),
            ("index.html", TRIAL_TYPE),
        ] {
            fs::write(directory.path().join(name), text).map_err(failed)?;
        }

        let deployment = Deployment::of_directory(directory.path().to_owned());
        let deployed = deployment.deploy(&connection.silent()).await?;
        let versions = connection.application(&deployed.application).await?.versions.into_iter();
        Ok(Self {
            is_confined,
            url: deployed.urls.into_iter().next().unwrap_or_default(),
            instances: versions
                .flat_map(|version| version.instance_types)
                .flat_map(|instance_type| instance_type.instances)
                .collect(),
        })
    }
}

/// Deletes the application, if it exists and is ours.
pub(super) async fn delete(connection: &Connection) -> CommandResult {
    let application = loop {
        let Some(application) = connection.application_if_any(TRIAL_APPLICATION).await? else {
            return Ok(());
        };
        // An interrupted check may still be deploying or deleting it.
        match application.job.zip(application.name.parse().ok()) {
            Some((job, name)) => wait_for(connection, &name, job).await?,
            None => break application,
        }
    };

    let mut types = application.versions.iter().flat_map(|version| &version.instance_types);
    if !application.services.is_empty() || types.any(|instance_type| instance_type.name.as_str() != TRIAL_TYPE) {
        return Err(CommandError::failed(ACTION, format!("another application is called `{TRIAL_APPLICATION}`"))
            .next("choose another --workspace"));
    }

    let started = connection.change(&DELETE, application.id, &(), ACTION).await?;
    follow(&connection.silent(), started.job, ACTION).await.map(drop)
}
