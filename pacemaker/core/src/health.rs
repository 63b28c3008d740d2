//! Health as visitors experience it, without any configuration.
//!
//! - `pages`: a release whose front page has broken does not become current.
//! - `watch`: a release whose requests fail afterwards is rolled back.
//! - `hung`: an instance that has stopped answering is restarted.
//! - `condition`: the state that all views show.
//!
//! The rules are here. The leader's duties send the requests, through the hearts, and record the results.

pub(crate) mod condition;
mod hung;
pub(crate) mod pages;
pub(crate) mod watch;

use common::application::InstanceTypeSpec;
use common::assignment::InstanceTrouble;
use common::id::InstanceTypeName;
use common::node::Node;
use common::routing_table::Backend;
use common::rules::BackendProtocol;
use common::time::Span;

use crate::node_reports::NodeReports;
use crate::records::applications::Version;
use crate::records::instances::Instance;
use crate::state::State;

pub use self::hung::{HangSuspect, restart_delay};
pub use self::pages::{DuePages, PagePair, grace_period};
pub use self::watch::BaselineCheck;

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

/// True for a type from which visitors get pages. Hearts only speak HTTP/1.1.
fn has_pages(spec: &InstanceTypeSpec) -> bool {
    spec.is_public() && spec.rules.forwarding.protocol == BackendProtocol::Http1
}

impl State {
    fn page_source(&self, instance: &Instance) -> Option<PageSource> {
        let application = self.applications.get(&instance.application)?;
        let (version, spec) = self.type_of(instance).filter(|(_, spec)| has_pages(spec))?;

        // A framework may accept the real domain, and refuse the generated hostname.
        let domain = application
            .domains
            .iter()
            .filter(|(_, instance_type)| **instance_type == spec.name)
            .map(|(name, _)| name)
            .find(|name| !name.is_wildcard() && !application.rules.redirects.contains_key(name));

        Some(PageSource {
            backend: self.backend(instance, spec)?,
            instance_type: spec.name.clone(),
            node: self.node(instance.node)?.clone(),
            host: domain.map(ToString::to_string).or_else(|| self.internal_host(application, version, spec))?,
        })
    }

    /// An instance that serves a type in a release.
    fn source_in(&self, version: &Version, name: &InstanceTypeName) -> Option<PageSource> {
        self.page_source(self.serving_instances(version, version.instance_type(name)?).first()?)
    }
}

fn troubles(reports: &NodeReports) -> impl Iterator<Item = &InstanceTrouble> {
    // The last report of a dead router stays, so only recent reports count.
    reports
        .routers
        .values()
        .filter(|router| reports.now.since(router.at) < Span::seconds(5))
        .flat_map(|router| &router.report.troubles)
}
