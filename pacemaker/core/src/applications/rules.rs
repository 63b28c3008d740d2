//! Access, maintenance and error pages, as commands set them. They belong to the application, so a rollback keeps them.

use common::api::rules::{RuleChange, RulesView};
use common::digest::Digest;
use common::id::ApplicationId;
use common::protocol::Feature;
use common::rules::{Maintenance, NETWORKS_MAX, PAGE_MAX_BYTES, PAGE_STATUSES};
use common::time::Span;
use common::url_path::is_unambiguous;
use serde::{Deserialize, Serialize};

use crate::limits::{MAINTENANCE_HOLD_MAX, NAME_MAX_CHARACTERS, PASSWORDS_MAX};
use crate::log_command::{AuditMessage, LogCommand};
use crate::node_reports::NodeReports;
use crate::records::applications::Application;
use crate::records::outcome::{Outcome, Rejection, RejectionCode};
use crate::records::rules::ApplicationRules;
use crate::state::State;
use crate::transition::Transition;

/// The default of `Retry-After`: about as long as a migration takes.
const RETRY_AFTER: Span = Span::seconds(300);

/// The most open paths, and the length of the longest. Routers compare each open path with the path of every request.
const OPEN_PATHS_MAX: usize = 32;
const OPEN_PATH_MAX_BYTES: usize = 256;

/// Changes one rule of an application.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ChangeRule {
    /// The application.
    pub application: ApplicationId,
    /// The change, with the signature of a password instead of the password.
    pub change: RuleChange,
}

impl LogCommand for ChangeRule {
    fn needs(&self) -> Option<Feature> {
        if matches!(self.change, RuleChange::Block { .. } | RuleChange::Open { .. } | RuleChange::Preflights { .. }) {
            return Some(Feature::AccessExceptions);
        }
        Some(Feature::Rules)
    }

    fn audit(&self, _state: &State) -> Option<AuditMessage> {
        let text = match &self.change {
            RuleChange::Networks { networks } if networks.is_empty() => "allowed all addresses",
            RuleChange::Networks { .. } => "changed the allowed addresses",
            RuleChange::Password { user, password: Some(_) } => &format!("set the password of the visitor `{user}`"),
            RuleChange::Password { user, .. } => &format!("removed the password of the visitor `{user}`"),
            RuleChange::Login { is_on: true } => "turned the login on",
            RuleChange::Login { is_on: false } => "turned the login off",
            RuleChange::Block { .. } => "changed the blocked addresses",
            RuleChange::Open { .. } => "changed the open paths",
            RuleChange::Preflights { is_on: true } => "opened CORS preflights",
            RuleChange::Preflights { is_on: false } => "protected CORS preflights",
            RuleChange::MaintenanceOn { .. } => "turned maintenance on",
            RuleChange::MaintenanceOff {} => "turned maintenance off",
            RuleChange::ErrorPage { .. } => "changed the error pages",
        };
        Some(AuditMessage::application(self.application, text))
    }

    fn apply(&self, change: &mut Transition<'_>) -> Result<Outcome, Rejection> {
        let application = change.state.find_application(self.application)?;
        application.check_not_managed()?;

        let mut rules = application.rules.clone();
        rules.change(self.change.clone())?;
        rules.check()?;

        if let Some(application) = change.application(self.application) {
            application.rules = rules;
        }
        Ok(Outcome::Done)
    }
}

fn edit_list<T: PartialEq + std::fmt::Display>(
    list: &mut Vec<T>,
    items: Vec<T>,
    remove: bool,
) -> Result<(), Rejection> {
    if remove && let Some(item) = items.iter().find(|item| !list.contains(item)) {
        let reason = format!("`{item}` is not in the list: see `pm route access show`");
        return Err(RejectionCode::Invalid.with(reason));
    }

    for item in items {
        if remove {
            list.retain(|listed| *listed != item);
        } else if list.len() <= NETWORKS_MAX && !list.contains(&item) {
            // One item too many is enough for `check` to refuse the list.
            list.push(item);
        }
    }
    Ok(())
}

fn can_be_opened(path: &str) -> bool {
    path.len() <= OPEN_PATH_MAX_BYTES
        && path.starts_with('/')
        && !path.ends_with('/')
        && !path.contains(['*', '?', '#', ' '])
        && is_unambiguous(path)
}

impl ApplicationRules {
    fn change(&mut self, change: RuleChange) -> Result<(), Rejection> {
        match change {
            RuleChange::Networks { networks } => self.access.networks = networks,
            RuleChange::Password { user, password: Some(password) } => {
                self.access.passwords.insert(user, password);
            }
            RuleChange::Password { user, .. } => {
                if self.access.passwords.remove(&user).is_none() {
                    let reason = "this user has no password: `pm route access show` lists the users";
                    return Err(RejectionCode::Invalid.with(reason));
                }
            }
            RuleChange::Login { is_on } => self.access.login = is_on,
            RuleChange::Block { networks, remove } => {
                edit_list(&mut self.access.blocked, networks, remove)?;
            }
            RuleChange::Open { paths, remove } => {
                edit_list(&mut self.access.open_paths, paths, remove)?;
            }
            RuleChange::Preflights { is_on } => self.access.preflights = is_on,
            RuleChange::MaintenanceOn { allow, hold, retry_after, page } => {
                self.maintenance = Some(Maintenance {
                    allow,
                    hold,
                    retry_after: retry_after.unwrap_or(RETRY_AFTER),
                    page: page.map(|page| self.store(page)),
                });
            }
            RuleChange::MaintenanceOff {} => self.maintenance = None,
            RuleChange::ErrorPage { statuses, page: Some(page) } => {
                let page = self.store(page);
                self.error_pages.extend(statuses.into_iter().map(|status| (status, page.clone())));
            }
            RuleChange::ErrorPage { statuses, .. } => self.error_pages.retain(|status, _| !statuses.contains(status)),
        }

        let used_pages =
            self.maintenance.iter().flat_map(|maintenance| &maintenance.page).chain(self.error_pages.values());
        self.pages.retain(|digest, _| used_pages.clone().any(|used| used == digest));
        Ok(())
    }

    pub(crate) fn store(&mut self, page: String) -> Digest {
        let digest = Digest::of(page.as_bytes());
        self.pages.insert(digest.clone(), page);
        digest
    }

    pub(crate) fn check(&self) -> Result<(), Rejection> {
        let maintenance = self.maintenance.as_ref();
        let is_name = |user: &String| {
            (1..=NAME_MAX_CHARACTERS).contains(&user.len())
                && user.bytes().all(|byte| byte.is_ascii_graphic() && byte != b':')
        };
        let maintenance_networks = maintenance.map_or(0, |maintenance| maintenance.allow.len());
        let longest_list = self.access.networks.len().max(self.access.blocked.len()).max(maintenance_networks);

        let reason = if longest_list > NETWORKS_MAX {
            format!("a list can have at most {NETWORKS_MAX} address ranges")
        } else if self.access.open_paths.len() > OPEN_PATHS_MAX {
            format!("at most {OPEN_PATHS_MAX} paths can be open")
        } else if !self.access.open_paths.iter().all(|path| can_be_opened(path)) {
            format!(
                "an open path looks like `/hooks`: up to {OPEN_PATH_MAX_BYTES} ASCII characters, without wildcards, \
                 `..` or a final slash"
            )
        } else if self.access.passwords.len() > PASSWORDS_MAX {
            format!("at most {PASSWORDS_MAX} visitors can have a password: use the login for more")
        } else if !self.access.passwords.keys().all(is_name) {
            format!("the name of a visitor has 1 to {NAME_MAX_CHARACTERS} ASCII characters, without spaces and colons")
        } else if maintenance.and_then(|maintenance| maintenance.hold) > Some(MAINTENANCE_HOLD_MAX) {
            format!("requests can be held for at most {MAINTENANCE_HOLD_MAX}")
        } else if self.pages.values().any(|page| page.len() > PAGE_MAX_BYTES) {
            format!("a page can have at most {PAGE_MAX_BYTES} bytes: load large images from another site")
        } else if let Some(status) = self.error_pages.keys().find(|status| !PAGE_STATUSES.contains(status)) {
            format!("the router has no page for status {status}, only for {PAGE_STATUSES:?}")
        } else {
            return Ok(());
        };
        Err(RejectionCode::Invalid.with(reason))
    }
}

impl State {
    /// The rules of an application, as the API shows them.
    ///
    /// # Errors
    /// If the application does not exist.
    pub fn rules_view(&self, id: ApplicationId) -> Result<RulesView, Rejection> {
        let application = self.find_application(id)?;
        let rules = &application.rules;
        let restricted = application.current_types().filter(|spec| spec.rules.login || !spec.rules.networks.is_empty());

        Ok(RulesView {
            networks: rules.access.networks.clone(),
            users: rules.access.passwords.keys().cloned().collect(),
            login: rules.access.login,
            blocked: rules.access.blocked.clone(),
            open_paths: rules.access.open_paths.clone(),
            preflights: rules.access.preflights,
            restricted_types: restricted.map(|spec| spec.name.to_string()).collect(),
            is_open_to_neighbors: self.has_open_neighbors(application),
            maintenance: rules.maintenance.clone(),
            error_pages: rules.error_pages.keys().copied().collect(),
            is_pending: false,
        })
    }

    /// True if every live router uses the present routes of an application.
    pub fn are_routes_applied(&self, id: ApplicationId, reports: &NodeReports) -> bool {
        self.route_changes.get(&id).is_none_or(|changed| self.waits_for_routers(*changed, reports).is_empty())
    }

    /// The TCP ports, and the reasons why visitors may not get the current release.
    pub(super) fn describe_routing(&self, application: &Application) -> Vec<String> {
        let maintenance = application.rules.maintenance.is_some().then(|| {
            format!(
                "maintenance is on: `pm route maintenance off {}` ends it",
                self.application_argument(application.id)
            )
        });
        let ports = application.current_types().flat_map(|spec| {
            spec.rules.tcp.iter().filter_map(|service| {
                let hostname = self.type_hostname(application, &spec.name)?;
                Some(format!("`{}` accepts TCP at {hostname}:{}", spec.name, service.port))
            })
        });

        ports
            .chain(maintenance)
            .chain(self.describe_stopped(application))
            .chain(self.describe_canary(application))
            .chain(self.describe_dead_paths(application))
            .collect()
    }

    /// The TCP ports of an application on which a router cannot listen.
    pub(super) fn describe_closed_ports(&self, application: &Application, reports: &NodeReports) -> Vec<String> {
        let mut lines = Vec::new();
        for service in application.current_types().flat_map(|spec| &spec.rules.tcp) {
            let routers =
                reports.routers.iter().filter(|(_, router)| router.report.closed_ports.contains(&service.port));
            lines.extend(routers.map(|(node, _)| {
                format!(
                    "the router of {} cannot listen on port {}: another program has it, or it needs root",
                    self.describe_node(*node),
                    service.port
                )
            }));
        }
        lines
    }
}
