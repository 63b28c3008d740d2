//! Offers: servers on which an administrator allows applications to have services.

use common::application::ServiceSpec;
use common::id::{ApplicationId, PluginName, ServiceName};
use common::job::{JobKind, StepName};
use common::manifest::service::{KINDS, PROGRAM, runs_in_image, serverless};
use common::protocol::Feature;
use serde::{Deserialize, Serialize};

use crate::limits::OFFERS_MAX;
use crate::log_command::{AuditMessage, LogCommand};
use crate::lookups::service_kinds::{self, Source};
use crate::records::applications::Application;
use crate::records::outcome::{Outcome, Rejection, RejectionCode};
use crate::records::services::Offer;
use crate::services::shared_directories;
use crate::state::State;
use crate::text::check_text;
use crate::transition::Transition;

/// Creates, changes or withdraws an offer.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ChangeOffer {
    /// The name that manifests write as `plugin`.
    pub name: PluginName,
    /// The new offer. None withdraws it.
    pub offer: Option<Offer>,
    /// True if the offer's server has moved with all its data.
    #[serde(default)]
    pub is_moved: bool,
}

impl LogCommand for ChangeOffer {
    fn needs(&self) -> Option<Feature> {
        self.offer.as_ref()?.requires_tls.then_some(Feature::OffersWithTls)
    }

    fn audit(&self, _state: &State) -> Option<AuditMessage> {
        Some(AuditMessage::cluster(match &self.offer {
            Some(Offer { storage: Some(storage), .. }) => format!("offered `{}` in {}", self.name, storage.mount_point),
            Some(offer) => format!("offered `{}` on {}", self.name, offer.hostname),
            None => format!("withdrew the offer `{}`", self.name),
        }))
    }

    fn apply(&self, change: &mut Transition<'_>) -> Result<Outcome, Rejection> {
        let name = &self.name;
        let users = users_of(change.state, name);

        let Some(offer) = &self.offer else {
            if let Some(user) = users.first() {
                let count = users.len();
                return Err(RejectionCode::Busy.with(format!(
                    "{count} application{} from this offer, including `{user}`: delete these services first",
                    if count == 1 { " has a service" } else { "s have services" }
                )));
            }
            change.state.offers.remove(name);
            return Ok(Outcome::Done);
        };

        if serverless().any(|plugin| plugin == name.as_str()) {
            let reason = format!("`{name}` needs no offer: choose another name");
            return Err(RejectionCode::Invalid.with(reason));
        }

        let plugin = offer.plugin.as_str();
        let kinds: Vec<&str> = KINDS.iter().map(|kind| kind.plugin).filter(|kind| !runs_in_image(kind)).collect();
        if !kinds.contains(&plugin) && offer.storage.is_none() {
            let kinds = kinds.join(", ");
            let reason = format!("`{plugin}` is not a kind of service that can be offered: choose one of {kinds}");
            return Err(RejectionCode::Invalid.with(reason));
        }

        let before = change.state.offers.get(name);
        if before.is_some_and(|before| before.plugin != offer.plugin) && !users.is_empty() {
            let reason =
                format!("applications already use `{name}` with another plugin: create an offer with another name");
            return Err(RejectionCode::Busy.with(reason));
        }

        // Applications have their data where the offer was until now, unless that data has been moved.
        let has_buckets = change.state.retained_buckets.iter().any(|bucket| bucket.service.plugin == *name);
        let has_data_in_place = (!users.is_empty() || has_buckets) && !self.is_moved;
        shared_directories::check_storage(offer, if has_data_in_place { before } else { None })?;
        if let Some(before) = before
            && has_data_in_place
            && (&before.hostname, before.port) != (&offer.hostname, offer.port)
        {
            // The next versions of these applications would get empty databases.
            let reason = format!(
                "applications have their data at {}:{}. Offer the other server under another name, or move the data \
                 there first and add --moved",
                before.hostname, before.port
            );
            return Err(RejectionCode::Busy.with(reason));
        }

        if plugin != PROGRAM && offer.storage.is_none() {
            check_text("a hostname", &offer.hostname)?;
            check_text("a username", &offer.username)?;
        }
        if before.is_none() && change.state.offers.len() >= OFFERS_MAX {
            let reason = format!("the cluster has {OFFERS_MAX} offers, which is the limit");
            return Err(RejectionCode::LimitExceeded.with(reason));
        }

        keep_on_server(change, name, offer);
        change.state.offers.insert(name.clone(), offer.clone());
        Ok(Outcome::Done)
    }
}

/// Keeps existing services on their server if the offer excludes their workspace from now on.
fn keep_on_server(change: &mut Transition<'_>, name: &PluginName, offer: &Offer) {
    let state = &*change.state;
    let mut exempt_services: Vec<(ApplicationId, ServiceName)> = Vec::new();
    for application in state.applications.values() {
        let is_excluded =
            state.workspaces.get(&application.workspace).is_some_and(|workspace| !offer.is_for(&workspace.stub));
        if !is_excluded {
            continue;
        }
        for service in application.services.iter().chain(&application.services_being_removed) {
            if uses_offer(state, name, application, service) {
                exempt_services.push((application.id, service.name.clone()));
            }
        }
    }

    for (application, service) in exempt_services {
        if let Some(application) = change.application(application) {
            application.exempt_services.insert(service);
        }
    }
}

/// True for a service that is on the server of an offer.
pub fn uses_offer(state: &State, offer: &PluginName, application: &Application, service: &ServiceSpec) -> bool {
    service.plugin == *offer && matches!(service_kinds::source_of(state, application.id, service), Source::Offered(_))
}

/// The applications with a service from an offer. An application whose deletion waits for the offer's server is
/// left out, because that server may be gone for good.
fn users_of(state: &State, offer: &PluginName) -> Vec<String> {
    let has_service = |application: &&Application| {
        let uses_offer = |service: &ServiceSpec| uses_offer(state, offer, application, service);
        let mut services_of_versions = application.versions.values().flat_map(|version| &version.spec.services);
        let is_removing = state.running_job(application).is_some_and(|record| {
            let needs_server = matches!(record.step(), Some(StepName::BackUp | StepName::Services));
            record.job.kind == JobKind::Delete && needs_server
        });
        !is_removing && (application.services.iter().any(uses_offer) || services_of_versions.any(uses_offer))
    };

    state.applications.values().filter(has_service).map(|application| application.name.to_string()).collect()
}
