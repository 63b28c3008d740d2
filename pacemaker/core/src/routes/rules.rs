//! Access, maintenance and error pages, as commands set them. They belong to the application, so a rollback keeps them.

use common::api::rules::RuleChange;
use common::digest::Digest;
use common::id::ApplicationId;
use common::rules::{Maintenance, NETWORKS_MAX, PAGE_MAX_BYTES, PAGE_STATUSES};
use common::time::Span;
use common::url_path::is_unambiguous;
use serde::{Deserialize, Serialize};

use crate::limits::{MAINTENANCE_HOLD_MAX, NAME_MAX_CHARACTERS, PASSWORDS_MAX};
use crate::log_command::{AuditMessage, LogCommand};
use crate::records::health::InstallerCheck;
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
        change_rules(&mut rules, self.change.clone())?;
        check_rules(&rules)?;

        // Turning off a login that a user has turned on must not also open the installer.
        let opens_installer = self.change == RuleChange::Login { is_on: false }
            && application.has_installer()
            && !application.rules.access.login;

        if let Some(application) = change.application(self.application) {
            application.rules = rules;
            if opens_installer {
                application.installer = Some(InstallerCheck::Waived);
            }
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

fn change_rules(rules: &mut ApplicationRules, change: RuleChange) -> Result<(), Rejection> {
    match change {
        RuleChange::Networks { networks } => rules.access.networks = networks,
        RuleChange::Password { user, password: Some(password) } => {
            rules.access.passwords.insert(user, password);
        }
        RuleChange::Password { user, .. } => {
            if rules.access.passwords.remove(&user).is_none() {
                let reason = "this user has no password: `pm route access show` lists the users";
                return Err(RejectionCode::Invalid.with(reason));
            }
        }
        RuleChange::Login { is_on } => rules.access.login = is_on,
        RuleChange::Block { networks, remove } => {
            edit_list(&mut rules.access.blocked, networks, remove)?;
        }
        RuleChange::Open { paths, remove } => {
            edit_list(&mut rules.access.open_paths, paths, remove)?;
        }
        RuleChange::Preflights { is_on } => rules.access.preflights = is_on,
        RuleChange::MaintenanceOn { allow, hold, retry_after, page } => {
            rules.maintenance = Some(Maintenance {
                allow,
                hold,
                retry_after: retry_after.unwrap_or(RETRY_AFTER),
                page: page.map(|page| store_rule(rules, page)),
            });
        }
        RuleChange::MaintenanceOff {} => rules.maintenance = None,
        RuleChange::ErrorPage { statuses, page: Some(page) } => {
            let page = store_rule(rules, page);
            rules.error_pages.extend(statuses.into_iter().map(|status| (status, page.clone())));
        }
        RuleChange::ErrorPage { statuses, .. } => rules.error_pages.retain(|status, _| !statuses.contains(status)),
    }

    let used_pages =
        rules.maintenance.iter().flat_map(|maintenance| &maintenance.page).chain(rules.error_pages.values());
    rules.pages.retain(|digest, _| used_pages.clone().any(|used| used == digest));
    Ok(())
}

pub(crate) fn store_rule(rules: &mut ApplicationRules, page: String) -> Digest {
    let digest = Digest::of(page.as_bytes());
    rules.pages.insert(digest.clone(), page);
    digest
}

pub(crate) fn check_rules(rules: &ApplicationRules) -> Result<(), Rejection> {
    let maintenance = rules.maintenance.as_ref();
    let is_name = |user: &String| {
        (1..=NAME_MAX_CHARACTERS).contains(&user.len())
            && user.bytes().all(|byte| byte.is_ascii_graphic() && byte != b':')
    };
    let maintenance_networks = maintenance.map_or(0, |maintenance| maintenance.allow.len());
    let longest_list = rules.access.networks.len().max(rules.access.blocked.len()).max(maintenance_networks);

    let reason = if longest_list > NETWORKS_MAX {
        format!("a list can have at most {NETWORKS_MAX} address ranges")
    } else if rules.access.open_paths.len() > OPEN_PATHS_MAX {
        format!("at most {OPEN_PATHS_MAX} paths can be open")
    } else if !rules.access.open_paths.iter().all(|path| can_be_opened(path)) {
        format!(
            "an open path looks like `/hooks`: up to {OPEN_PATH_MAX_BYTES} ASCII characters, without wildcards, \
             `..` or a final slash"
        )
    } else if rules.access.passwords.len() > PASSWORDS_MAX {
        format!("at most {PASSWORDS_MAX} visitors can have a password: use the login for more")
    } else if !rules.access.passwords.keys().all(is_name) {
        format!("the name of a visitor has 1 to {NAME_MAX_CHARACTERS} ASCII characters, without spaces and colons")
    } else if maintenance.and_then(|maintenance| maintenance.hold) > Some(MAINTENANCE_HOLD_MAX) {
        format!("requests can be held for at most {MAINTENANCE_HOLD_MAX}")
    } else if rules.pages.values().any(|page| page.len() > PAGE_MAX_BYTES) {
        format!("a page can have at most {PAGE_MAX_BYTES} bytes: load large images from another site")
    } else if let Some(status) = rules.error_pages.keys().find(|status| !PAGE_STATUSES.contains(status)) {
        format!("the router has no page for status {status}, only for {PAGE_STATUSES:?}")
    } else {
        return Ok(());
    };
    Err(RejectionCode::Invalid.with(reason))
}
