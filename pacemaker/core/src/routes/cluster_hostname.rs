//! Changes the cluster's hostname.
//!
//! The names under a former hostname keep their routes and certificates until that hostname is forgotten, because
//! links, webhooks and git remotes still use them. Only the names of single versions move at once.

use common::id::{ApplicationId, HostPattern};
use serde::{Deserialize, Serialize};

use crate::limits::{CLUSTER_HOSTNAME_MAX_BYTES, OLD_HOSTNAMES_MAX};
use crate::log_command::{AuditMessage, LogCommand};
use crate::records::outcome::{Outcome, Rejection, RejectionCode};
use crate::routes::claims::{claims_of, conflicts_with_cluster, has_own_suffix};
use crate::routes::hostnames::{cluster_hostnames, old_hostnames};
use crate::state::State;
use crate::transition::Transition;

/// Generates hostnames under another cluster hostname from now on.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SetHostname {
    /// The new hostname.
    pub hostname: HostPattern,
}

impl LogCommand for SetHostname {
    fn audit(&self, _state: &State) -> Option<AuditMessage> {
        let text = format!("set the cluster's hostname to `{}`", self.hostname);
        Some(AuditMessage::cluster(text))
    }

    fn apply(&self, change: &mut Transition<'_>) -> Result<Outcome, Rejection> {
        let new_hostname = self.hostname.as_str();
        if self.hostname.is_wildcard() || new_hostname.len() > CLUSTER_HOSTNAME_MAX_BYTES {
            let reason = format!(
                "`{new_hostname}` cannot be the cluster's hostname: use one such as apps.example.com, with at most \
                 {CLUSTER_HOSTNAME_MAX_BYTES} bytes"
            );
            return Err(RejectionCode::Invalid.with(reason));
        }

        let former_hostnames: Vec<String> =
            cluster_hostnames(change.state).filter(|hostname| *hostname != new_hostname).map(str::to_owned).collect();
        if former_hostnames.len() > OLD_HOSTNAMES_MAX {
            let reason = format!(
                "the cluster has {OLD_HOSTNAMES_MAX} former hostnames, which is the limit: \
                 remove one with `pm cluster hostname --forget`"
            );
            return Err(RejectionCode::LimitExceeded.with(reason));
        }
        check_chosen_names(change.state, new_hostname)?;

        let old_hostname = change.state.cluster().map(|cluster| cluster.hostname.to_owned());
        if let Some(cluster) = &mut change.state.cluster {
            new_hostname.clone_into(&mut cluster.hostname);
            cluster.former_hostnames = former_hostnames;
        }
        rename_applications(change, old_hostname.as_ref());
        Ok(Outcome::Done)
    }
}

/// Stops serving the names under a former hostname.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ForgetHostname {
    /// The former hostname.
    pub hostname: HostPattern,
}

impl LogCommand for ForgetHostname {
    fn audit(&self, _state: &State) -> Option<AuditMessage> {
        let text = format!("removed the cluster's former hostname `{}`", self.hostname);
        Some(AuditMessage::cluster(text))
    }

    fn apply(&self, change: &mut Transition<'_>) -> Result<Outcome, Rejection> {
        let name = self.hostname.as_str();
        if !old_hostnames(change.state).any(|former| former == name) {
            let reason = format!("`{name}` is not a former hostname of the cluster: `pm cluster hostname` lists them");
            return Err(RejectionCode::Invalid.with(reason));
        }

        if let Some(cluster) = &mut change.state.cluster {
            cluster.former_hostnames.retain(|former| former != name);
        }
        rename_applications(change, None);
        Ok(Outcome::Done)
    }
}

/// Refuses a hostname under which applications have names that the cluster would reserve.
fn check_chosen_names(state: &State, hostname: &str) -> Result<(), Rejection> {
    for application in state.applications.values() {
        let mut chosen_names = application
            .versions
            .values()
            .flat_map(|version| &version.spec.instance_types)
            .flat_map(|spec| &spec.hostnames)
            .chain(application.domains.keys());
        let is_reserved =
            |name: &str| conflicts_with_cluster(name, hostname) && !has_own_suffix(state, application, name);
        if let Some(name) = chosen_names.find(|name| is_reserved(name.as_str())) {
            let reason = format!(
                "`{}` uses `{name}`, which would be reserved under `{hostname}`: choose another hostname",
                application.name
            );
            return Err(RejectionCode::HostnameTaken.with(reason));
        }
    }
    Ok(())
}

/// Updates all claims and routes after a change of the cluster's hostnames. Versions keep the `old` hostname.
fn rename_applications(change: &mut Transition<'_>, old: Option<&String>) {
    let state = &*change.state;
    let claims = state
        .applications
        .values()
        .flat_map(|application| claims_of(state, application).into_iter().map(|name| (name, application.id)));
    change.state.claims = claims.collect();

    let ids: Vec<ApplicationId> = change.state.applications.keys().copied().collect();
    let former_hostnames: Vec<String> = old_hostnames(change.state).map(str::to_owned).collect();
    for id in ids {
        for version in change.application(id).into_iter().flat_map(|application| application.versions.values_mut()) {
            let hostname = version.former_hostname.take().or_else(|| old.cloned());
            version.former_hostname = hostname.filter(|hostname| former_hostnames.contains(hostname));
        }
    }

    // The table also has the API's hostnames.
    change.state.routes_generation = change.index();
}
