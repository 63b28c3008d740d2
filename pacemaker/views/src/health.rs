//! Health as visitors experience it, without any configuration.
//!
//! - `pages`: the front pages to compare before a release becomes current.
//! - `installer`: the front pages that may lead to an installer.
//! - `watch`: the requests that show whether a rollback would help.
//! - `hung`: the instances that have stopped answering, and must be restarted.
//! - `condition`: the state that all views show.
//! - `uploads`: the advice when slow uploads hold an instance.
//!
//! The leader's duties send the requests, through the hearts, and `pacemaker_core::health` records the results.

pub mod condition;
pub mod hung;
pub mod installer;
pub mod pages;
pub(crate) mod uploads;
pub mod watch;

use common::assignment::{InstanceTrouble, RouterReport};
use common::id::InstanceTypeName;
use common::node::Node;
use common::routing_table::Backend;
use common::time::Span;
use pacemaker_core::State;
use pacemaker_core::health::pages::has_pages;
use pacemaker_core::instances::leases;
use pacemaker_core::node_reports::NodeReports;
use pacemaker_core::records::applications::Version;
use pacemaker_core::records::instances::Instance;
use pacemaker_core::routes::table::{self, serving_instances};

use crate::crons::calls;
use crate::routes::primary_domains::primary_domain;

/// An instance from which the leader can request pages.
#[derive(Clone, Debug)]
pub struct PageSource {
    /// The instance.
    pub backend: Backend,
    /// The instance's type.
    pub instance_type: InstanceTypeName,
    /// The instance's node.
    pub node: Node,
    /// The hostname that visitors use.
    pub host: String,
}

fn page_source(state: &State, instance: &Instance) -> Option<PageSource> {
    let application = state.applications().get(&instance.application)?;
    let (version, spec) = leases::type_of(state, instance).filter(|(_, spec)| has_pages(spec))?;

    // A framework may accept the real domain, and refuse the generated hostname.
    let first_domain = application
        .domains
        .iter()
        .filter(|(_, instance_type)| **instance_type == spec.name)
        .map(|(name, _)| name)
        .find(|name| !name.is_wildcard() && !application.rules.redirects.contains_key(*name));
    let domain = primary_domain(application, version, spec).or(first_domain);

    Some(PageSource {
        backend: table::backend(state, instance, spec)?,
        instance_type: spec.name.clone(),
        node: state.node(instance.node)?.clone(),
        host: domain.map(ToString::to_string).or_else(|| calls::internal_host(state, application, version, spec))?,
    })
}

/// An instance that serves a type in a release.
pub(crate) fn source_in(state: &State, version: &Version, name: &InstanceTypeName) -> Option<PageSource> {
    page_source(state, serving_instances(state, version, version.instance_type(name)?).first()?)
}

fn troubles(reports: &NodeReports) -> impl Iterator<Item = &InstanceTrouble> {
    recent_router_reports(reports).flat_map(|report| &report.troubles)
}

/// The last report of a dead router stays, so only recent reports count.
fn recent_router_reports(reports: &NodeReports) -> impl Iterator<Item = &RouterReport> {
    reports
        .routers
        .values()
        .filter(|router| reports.now.since(router.at) < Span::seconds(5))
        .map(|router| &router.report)
}
