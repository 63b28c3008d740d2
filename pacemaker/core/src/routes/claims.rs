//! Ownership of hostnames: each belongs to one application in the whole cluster.
//!
//! When a version is deployed, it claims every name that it could ever be routed under: the manifest's names and the
//! generated names. Claims are exact texts. A claim ends when no kept version of its owner names it, so a rollback
//! never finds its hostname taken.
//!
//! Names that the cluster generates, `TYPE.APP.WORKSPACE.HOST` and everything below, are reserved for their
//! application even before it is deployed.

use std::collections::BTreeSet;

use common::id::{ApplicationId, HOSTNAME_MAX_BYTES, HostPattern};
use common::previews;
use common::protocol::Feature;
use common::routing_table::API_LABEL;
use common::rules::tcp;

use crate::records::applications::{Application, Version};
use crate::records::outcome::{Rejection, RejectionCode};
use crate::replay::ReplayRule;
use crate::routes::hostnames::{self, cluster_hostnames};
use crate::state::State;
use crate::transition::Transition;

/// Labels before the cluster's hostname in the shortest generated name: type, application and workspace.
const GENERATED_LABELS: usize = 3;

/// Returns the names that a version claims, or refuses them.
pub(crate) fn check_claims(
    state: &State,
    application: &Application,
    version: &Version,
) -> Result<BTreeSet<String>, Rejection> {
    let mut claimed = BTreeSet::new();
    for name in hostnames::names_of(state, application, version) {
        if name.len() > HOSTNAME_MAX_BYTES {
            return Err(RejectionCode::Invalid.with(format!(
                "the hostname `{name}` would be longer than {HOSTNAME_MAX_BYTES} bytes: use shorter names"
            )));
        }
        check_free(state, application, &name)?;
        if !claimed.insert(name.clone()) {
            return Err(
                RejectionCode::Invalid.with(format!("two instance types of the release claim the hostname `{name}`"))
            );
        }
    }

    for pattern in version.types().flat_map(|instance_type| &instance_type.hostnames) {
        check_wildcard(state, application, pattern)?;
        if state.follows(ReplayRule::HostnameClaims) {
            check_parents(state, application, pattern)?;
        }
    }

    Ok(claimed)
}

/// Refuses a hostname that the application may not use.
pub(super) fn check_name(state: &State, application: &Application, name: &HostPattern) -> Result<(), Rejection> {
    check_free(state, application, name.as_str())?;
    check_wildcard(state, application, name)
}

fn check_free(state: &State, application: &Application, name: &str) -> Result<(), Rejection> {
    let owner = state.claims.get(name).copied();
    if owner == Some(application.id) {
        return Ok(());
    }

    check_unreserved(state, application, name)?;
    let Some(owner) = owner else {
        return Ok(());
    };

    let reason = match name.strip_prefix(tcp::ROUTE_PREFIX) {
        Some(port) => {
            format!("the TCP port {port} belongs to another application: choose another port")
        }
        None => format!(
            "the hostname `{name}` belongs to another application: choose another hostname, or remove it there first"
        ),
    };
    Err(RejectionCode::HostnameTaken.with(reason).because_of(owner))
}

/// Refuses names that the cluster itself uses, or generates for other applications.
fn check_unreserved(state: &State, application: &Application, name: &str) -> Result<(), Rejection> {
    let refuse = |reason: String| Err(RejectionCode::HostnameTaken.with(reason));
    let reserves_hostnames = state.follows(ReplayRule::ReservedHostnames);
    for hostname in cluster_hostnames(state) {
        let api = format!("{API_LABEL}.{hostname}");
        let is_reserved_for_cluster = reserves_hostnames && (name == hostname || is_under(name, &api));
        if name == api || is_reserved_for_cluster {
            return refuse(format!("the cluster itself uses `{name}`: choose another hostname"));
        }

        let preview_number = previews::hostnames::number_in(name, hostname);
        let is_own = |number| application.preview_records.hostnames.values().any(|own| *own == number);
        if state.supports(Feature::SafePreviews) && preview_number.is_some_and(|number| !is_own(number)) {
            return refuse(format!("`{name}` is reserved for a preview: choose another hostname"));
        }

        // The answer is the same whether or not the application exists, so that it reveals no applications.
        if reserves_hostnames && looks_generated(name, hostname) && !has_own_suffix(state, application, name) {
            return refuse(format!(
                "`{name}` is reserved: hostnames of the form `TYPE.APP.WORKSPACE.{hostname}` belong to the \
                 application that they name"
            ));
        }
    }

    Ok(())
}

/// True if a cluster with this hostname needs a name for itself, or for the applications that it generates names for.
pub(crate) fn conflicts_with_cluster(name: &str, hostname: &str) -> bool {
    is_under(name, &format!("{API_LABEL}.{hostname}"))
        || looks_generated(name, hostname)
        || name.strip_prefix("*.").is_some_and(|base| names_overlap(base, hostname))
}

fn looks_generated(name: &str, hostname: &str) -> bool {
    name.strip_suffix(hostname)
        .and_then(|prefix| prefix.strip_suffix('.'))
        .is_some_and(|prefix| prefix.split('.').count() >= GENERATED_LABELS)
}

/// True if a name has the suffix of an application's generated hostnames.
pub(crate) fn has_own_suffix(state: &State, application: &Application, name: &str) -> bool {
    let Some(workspace) = state.workspaces.get(&application.workspace) else {
        return false;
    };
    cluster_hostnames(state).any(|hostname| {
        let suffix = format!("{}.{}.{hostname}", application.name, workspace.stub);
        is_under(name, &suffix.to_ascii_lowercase())
    })
}

fn names_overlap(first: &str, second: &str) -> bool {
    is_under(first, second) || is_under(second, first)
}

fn is_under(name: &str, parent: &str) -> bool {
    name.strip_suffix(parent).is_some_and(|prefix| prefix.is_empty() || prefix.ends_with('.'))
}

/// Refuses a wildcard that covers names generated for other applications.
///
/// A generated name is in the table only while its version runs. At other times, the wildcard would get its requests.
fn check_wildcard(state: &State, application: &Application, pattern: &HostPattern) -> Result<(), Rejection> {
    let Some(base) = pattern.as_str().strip_prefix("*.") else {
        return Ok(());
    };
    let Some(hostname) = cluster_hostnames(state).find(|hostname| names_overlap(base, hostname)) else {
        return Ok(());
    };
    if has_own_suffix(state, application, base) {
        return Ok(());
    }

    Err(RejectionCode::HostnameTaken.with(format!(
        "the wildcard `{pattern}` covers hostnames that the cluster generates under `{hostname}`: choose one outside it"
    )))
}

/// Refuses a new name below a wildcard of another workspace, because its cookies would be shared.
pub(super) fn check_parents(state: &State, application: &Application, name: &HostPattern) -> Result<(), Rejection> {
    if state.claims.get(name.as_str()) == Some(&application.id) {
        return Ok(());
    }

    let mut rest = name.as_str();
    while let Some((_, parent)) = rest.split_once('.') {
        if let Some(owner_id) = state.claims.get(&format!("*.{parent}"))
            && let Some(owner) = state.applications.get(owner_id)
            && owner.workspace != application.workspace
        {
            let reason = format!(
                "`{name}` is covered by `*.{parent}`, which belongs to an application of another workspace: \
                 choose another hostname"
            );
            return Err(RejectionCode::HostnameTaken.with(reason).because_of(owner.id));
        }
        rest = parent;
    }

    Ok(())
}

/// Every name that an application and its kept versions claim, computed from scratch.
pub(crate) fn claims_of(state: &State, application: &Application) -> BTreeSet<String> {
    application
        .versions
        .values()
        .flat_map(|version| hostnames::names_of(state, application, version))
        .chain(application.domains.keys().map(ToString::to_string))
        .collect()
}

/// Releases the names that an application does not need.
pub(crate) fn release_claims(change: &mut Transition<'_>, id: ApplicationId) {
    let Some(application) = change.state.applications.get(&id) else {
        return;
    };
    let remaining = claims_of(change.state, application);
    change.state.claims.retain(|name, owner| *owner != id || remaining.contains(name));
}
