//! Offers: servers on which an administrator allows applications to have services.

use common::api::offers::OfferView;
use common::application::{ServiceSpec, VersionSpec};
use common::id::{ApplicationId, PluginName, ServiceName, WorkspaceStub};
use common::job::{JobKind, StepName};
use common::manifest::service::{self, ATTACHED, KINDS, PROGRAM, Server, runs_in_image, server, serverless, servers};
use common::protocol::Feature;
use serde::{Deserialize, Serialize};

use super::Source;
use crate::limits::OFFERS_MAX;
use crate::log_command::{AuditMessage, LogCommand};
use crate::records::applications::Application;
use crate::records::outcome::{Outcome, Rejection, RejectionCode};
use crate::records::services::{Offer, Offers};
use crate::state::State;
use crate::text::check_text;
use crate::transition::Transition;

impl Offer {
    /// True if applications of this workspace may use it.
    pub(crate) fn is_for(&self, workspace: &WorkspaceStub) -> bool {
        self.workspaces.is_empty() || self.workspaces.contains(workspace)
    }
}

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
        let has_storage = self.offer.as_ref().is_some_and(|offer| offer.storage.is_some());
        Some(if has_storage { Feature::SharedStorage } else { Feature::Offers })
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
        let users = change.state.users_of(name);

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
        let has_data_in_place = !users.is_empty() && !self.is_moved;
        offer.check_storage(if has_data_in_place { before } else { None })?;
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

        change.keep_on_server(name, offer);
        change.state.offers.insert(name.clone(), offer.clone());
        Ok(Outcome::Done)
    }
}

impl Transition<'_> {
    /// Keeps existing services on their server if the offer excludes their workspace from now on.
    fn keep_on_server(&mut self, name: &PluginName, offer: &Offer) {
        let state = &*self.state;
        let mut exempt_services: Vec<(ApplicationId, ServiceName)> = Vec::new();
        for application in state.applications.values() {
            let is_excluded =
                state.workspaces.get(&application.workspace).is_some_and(|workspace| !offer.is_for(&workspace.stub));
            if !is_excluded {
                continue;
            }
            for service in application.services.iter().chain(&application.services_being_removed) {
                if state.uses_offer(name, application, service) {
                    exempt_services.push((application.id, service.name.clone()));
                }
            }
        }

        for (application, service) in exempt_services {
            if let Some(application) = self.application(application) {
                application.exempt_services.insert(service);
            }
        }
    }
}

impl State {
    /// Refuses a version with a service that is not offered in its workspace.
    pub(crate) fn check_services(&self, workspace: &WorkspaceStub, spec: &VersionSpec) -> Result<(), Rejection> {
        let application = self.deployed_to(workspace, &spec.application);
        spec.services.iter().try_for_each(|service| self.check_service(workspace, application, service))
    }

    /// Completes a short name such as `postgres`, unless an offer has that name.
    pub fn full_plugin_name(&self, plugin: PluginName) -> PluginName {
        if self.offers.contains_key(&plugin) {
            return plugin;
        }

        let full_name = service::names().find(|name| name.strip_prefix("paasmaker.service.") == Some(plugin.as_str()));
        full_name.and_then(|name| PluginName::parse(name).ok()).unwrap_or(plugin)
    }

    /// Refuses a service that is not offered in its workspace.
    ///
    /// # Errors
    /// Says what the cluster offers instead.
    pub fn check_service(
        &self,
        workspace: &WorkspaceStub,
        application: Option<&Application>,
        service: &ServiceSpec,
    ) -> Result<(), Rejection> {
        let plugin = &service.plugin;
        if serverless().any(|name| name == plugin.as_str()) {
            return Ok(());
        }

        let stays = application.is_some_and(|application| application.exempt_services.contains(&service.name));
        let is_allowed = |offer: &Offer| stays || offer.is_for(workspace);
        if self.offers.get(plugin).is_some_and(is_allowed) {
            return Ok(());
        }

        // A manifest cannot request another application's data. Only `pm service attach` can add it.
        let is_attached = application.is_some_and(|application| application.borrowed.contains_key(&service.name));
        if plugin.as_str() == ATTACHED && is_attached {
            return Ok(());
        }

        // The node of an existing server may be temporarily down.
        let has_server = application.is_some_and(|application| application.servers.contains_key(&service.name));
        if server(plugin.as_str()).is_some_and(|managed| has_server || self.can_run(managed)) {
            return Ok(());
        }

        let advice = self.advice_for_unoffered(workspace, plugin);
        Err(RejectionCode::NotOffered.with(format!(
            "service `{}` requires `{plugin}`, which is not offered in workspace `{workspace}`: {advice}",
            service.name
        )))
    }

    /// What a user can do about a plugin that is not offered in a workspace.
    fn advice_for_unoffered(&self, workspace: &WorkspaceStub, plugin: &PluginName) -> String {
        let mut names: Vec<&str> = serverless().collect();
        names.extend(self.offers.iter().filter(|(_, offer)| offer.is_for(workspace)).map(|(name, _)| name.as_str()));
        let runnable_servers = servers().filter(|server| self.can_run(server));
        names.extend(runnable_servers.flat_map(|server| [server.shared, server.managed]));
        names.sort_unstable();
        names.dedup();

        let managed = server(plugin.as_str());
        match managed {
            Some(Server { title, .. }) if runs_in_image(plugin.as_str()) => format!(
                "{title} needs a node that can run images (`pm node show`), and this version of `pm` on all \
                 pacemakers (`pm cluster status`)"
            ),
            Some(Server { title, runtime, .. }) => {
                let command = common::software::add_command(&[runtime]).unwrap_or_default();
                let offer = if managed.is_some_and(|managed| managed.shared == plugin.as_str()) {
                    format!(
                        "ask an administrator to offer it (`pm service offer add {plugin} --host HOST --user \
                         USER`), or "
                    )
                } else {
                    String::new()
                };
                format!("{offer}install {title} with {command}, so that the cluster can run a server itself")
            }
            None => format!(
                "choose one of {}. Other servers can run as an image with `public: false`, or an administrator can \
                 offer them with a program (`pm service offer add --help`)",
                names.join(", ")
            ),
        }
    }

    /// True if a service may be on the server of an offer: it is already there, or the offer includes its workspace.
    pub(super) fn may_have(&self, application: ApplicationId, service: &ServiceName, offer: &Offer) -> bool {
        if offer.workspaces.is_empty() {
            return true;
        }
        let Some(application) = self.applications.get(&application) else {
            return false;
        };

        application.exempt_services.contains(service)
            || self.workspaces.get(&application.workspace).is_some_and(|workspace| offer.is_for(&workspace.stub))
    }

    /// True for a service that is on the server of an offer.
    fn uses_offer(&self, offer: &PluginName, application: &Application, service: &ServiceSpec) -> bool {
        service.plugin == *offer && matches!(self.source_of(application.id, service), Source::Offered(_))
    }

    /// The applications with a service from an offer. An application whose deletion waits for the offer's server is
    /// left out, because that server may be gone for good.
    fn users_of(&self, offer: &PluginName) -> Vec<String> {
        let has_service = |application: &&Application| {
            let uses_offer = |service: &ServiceSpec| self.uses_offer(offer, application, service);
            let mut services_of_versions = application.versions.values().flat_map(|version| &version.spec.services);
            let is_removing = self.running_job(application).is_some_and(|record| {
                let needs_server = matches!(record.step(), Some(StepName::BackUp | StepName::Services));
                record.job.kind == JobKind::Delete && needs_server
            });
            !is_removing && (application.services.iter().any(uses_offer) || services_of_versions.any(uses_offer))
        };

        self.applications.values().filter(has_service).map(|application| application.name.to_string()).collect()
    }

    /// All offers, by name.
    pub fn offers(&self) -> &Offers {
        &self.offers
    }

    /// The offers as the API shows them.
    pub fn offer_views(&self) -> Vec<OfferView> {
        let view = |(name, offer): (&PluginName, &Offer)| {
            let services = self
                .applications
                .values()
                .flat_map(|application| {
                    application.services.iter().filter(move |service| self.uses_offer(name, application, service))
                })
                .count();
            OfferView {
                name: name.clone(),
                plugin: offer.plugin.clone(),
                hostname: offer.hostname.clone(),
                port: offer.port,
                path: offer.storage.as_ref().map(|storage| storage.mount_point.clone()),
                workspaces: offer.workspaces.clone(),
                services: u64::try_from(services).unwrap_or(u64::MAX),
            }
        };

        self.offers.iter().map(view).collect()
    }
}
