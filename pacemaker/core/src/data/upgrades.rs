//! Upgrading a managed PostgreSQL to another version.
//!
//! ```text
//! with the node's programs:  Check ─► BackUp ──────────┬─► Switch ─► Start ─► the old data is kept for a week
//! with a toolchain:          BackUp ─► Fetch ─► Check ─┘   (or it ends here, if the major version stays)
//! with a standby:            BackUp ─► Fetch ─► Roll        (only minor updates: read `rolling`)
//! only a restart:            Switch ─► Start, or Fetch ─► Roll with a standby (read `restart`)
//! ```
//! The leader carries out each step, and records it with `RecordUpgrade`. During `Switch`, the server is held as during
//! a move. Its node replaces the data in one atomic step, so the server may be released whatever the outcome is. The
//! version in which it then responds says whether the upgrade succeeded.

mod fetch;
pub mod old_data;
pub mod restart;
pub mod rolling;

use common::api::services::EndedOrder;
use common::api::upgrades::UpgradeView;
use common::id::{ApplicationId, ServiceName};
use common::manifest::service::{Server, server};
use serde::{Deserialize, Serialize};

use crate::applications::checks::check_busy;
use crate::data::backups::plans::backups_mut;
use crate::data::backups::{BackupTask, OrderBackup};
use crate::data::server_pairs;
use crate::limits::REPLACED_DATA_KEPT;
use crate::log_command::{AuditMessage, LogCommand};
use crate::lookups::service_kinds::{self, check_service};
use crate::lookups::{copies, losses};
use crate::records::applications::Application;
use crate::records::backups::Backups;
use crate::records::outcome::{Outcome, Rejection, RejectionCode, stale};
use crate::records::services::ServiceReference;
use crate::records::upgrades::{MajorVersions, OldServerData, Upgrade, UpgradeStep};
use crate::replay::ReplayRule;
use crate::state::State;
use crate::text::truncate_message;
use crate::toolchains::servers;
use crate::transition::Transition;

/// Upgrades the managed server of a service, or goes back to the data that the last upgrade replaced.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct UpgradeServer {
    /// The application that owns the service.
    pub application: ApplicationId,
    /// The service.
    pub service: ServiceName,
    /// True to go back.
    pub undo: bool,
    /// The major version to fetch.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub to: Option<u32>,
}

/// Records the outcome of a step of an upgrade, and begins the next one.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RecordUpgrade {
    /// The application that represents the server.
    pub server: ApplicationId,
    /// The number of the upgrade.
    pub order: u64,
    /// The step that has ended.
    pub step: UpgradeStep,
    /// The step's outcome.
    pub outcome: UpgradeOutcome,
}

/// The outcome of a step of an upgrade.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum UpgradeOutcome {
    /// The node can change between these versions.
    Possible(MajorVersions),
    /// The backup has ended, or the data was swapped.
    Done,
    /// The server responds, in this major version.
    Serving(u32),
    /// The step failed, for this reason.
    Failed(String),
}

impl LogCommand for UpgradeServer {
    fn audit(&self, _state: &State) -> Option<AuditMessage> {
        let verb = if self.undo { "undid the upgrade of" } else { "upgraded" };
        let text = format!("{verb} the server of `{}`", self.service);
        Some(AuditMessage::application(self.application, text))
    }

    fn apply(&self, change: &mut Transition<'_>) -> Result<Outcome, Rejection> {
        let now = change.now();
        let service = &self.service;
        let server = find_upgradable_server(change.state, self.application, service, Some(self))?;

        let undoes = match old_data::last_upgrade(server) {
            Some((number, last)) if self.undo && now < last.expires => Some(number),
            _ => None,
        };
        if self.undo && undoes.is_none() {
            let reason = format!("`{service}` has no data to go back to: it is only kept for a week after an upgrade");
            return Err(RejectionCode::Invalid.with(reason));
        }

        let fetches = if self.undo { None } else { servers::upgrade_target(server, self.to) };
        let mut upgrade = Upgrade { undoes, fetches, ..draft_upgrade(change, server)? };

        let id = server.id;
        let serves = ServiceReference { application: self.application, service: service.clone() };
        if upgrade.is_rolling {
            back_up_first(change, &serves, &mut upgrade).map_err(|reason| RejectionCode::Busy.with(reason))?;
        } else if let Some(major) = fetches {
            fetch::prepare_fetch(change, &serves, major, &mut upgrade)?;
        }

        if let Some(server) = change.application(id) {
            begin_upgrade(server, upgrade);
        }
        Ok(Outcome::Done)
    }
}

impl LogCommand for RecordUpgrade {
    fn audit(&self, _state: &State) -> Option<AuditMessage> {
        None
    }

    fn apply(&self, change: &mut Transition<'_>) -> Result<Outcome, Rejection> {
        let current = upgrade_of(change.state, self.server)
            .filter(|(_, upgrade)| upgrade.order == self.order && upgrade.step == self.step);
        let Some((serves, upgrade)) = current else {
            return Err(stale("this step of the upgrade has ended"));
        };
        let serves = serves.clone();
        let mut upgrade = upgrade.clone();

        let failure = match (self.step, &self.outcome) {
            (UpgradeStep::Switch, UpgradeOutcome::Failed(reason)) => {
                upgrade.failure = Some(truncate_message(reason));
                upgrade.step = UpgradeStep::Start;
                None
            }
            (UpgradeStep::Switch, _) => {
                upgrade.step = UpgradeStep::Start;
                None
            }
            (UpgradeStep::Start, outcome) => {
                finish_upgrade(change, self.server, &upgrade, outcome);
                return Ok(Outcome::Done);
            }
            (_, UpgradeOutcome::Failed(reason)) => Some(reason.clone()),
            _ if has_order(change.state, &serves) => {
                let reason = "another operation on the data is in progress";
                return Err(RejectionCode::Busy.with(reason));
            }
            (UpgradeStep::BackUp, _) if upgrade.fetches.is_some() || upgrade.is_rolling => {
                let failure = failure_of_backup(change.state, &serves, upgrade.last_backup);
                failure.or_else(|| fetch::fetch(change, &serves, &mut upgrade).err().map(|refusal| refusal.message))
            }
            (UpgradeStep::Fetch, _) => {
                upgrade.step = rolling::step_after_fetch(change.state.find_application(self.server)?);
                None
            }
            (_, UpgradeOutcome::Possible(versions)) if upgrade.fetches.is_some() => {
                upgrade.versions = *versions;
                upgrade.step = fetch::after_check(change, self.server, *versions);
                None
            }
            (_, UpgradeOutcome::Possible(versions)) => {
                upgrade.versions = *versions;
                back_up_first(change, &serves, &mut upgrade).err()
            }
            _ => {
                upgrade.step = UpgradeStep::Switch;
                failure_of_backup(change.state, &serves, upgrade.last_backup)
            }
        };

        if failure.is_some() {
            end_upgrade(change, self.server, self.order, failure);
        } else if let Some(server) = change.application(self.server) {
            server.is_held = upgrade.step == UpgradeStep::Switch;
            server.upgrade = Some(Box::new(upgrade));
        }
        Ok(Outcome::Done)
    }
}

/// The record of a new upgrade to the programs of the server's node. Refuses a server whose machine is down.
fn draft_upgrade(change: &Transition<'_>, server: &Application) -> Result<Upgrade, Rejection> {
    let Some(node) = server.data_node.filter(|node| !change.state.is_silent(*node)) else {
        let reason = format!("the machine of `{}` does not respond", server.name);
        return Err(RejectionCode::NotOffered.with(reason));
    };

    let last_order = server.backups.values().map(|backups| backups.orders).max();
    Ok(Upgrade {
        // A cluster that was recovered from an older copy must not reuse the number of old data.
        order: last_order.unwrap_or_default().saturating_add(1).max(change.now().0),
        node,
        step: UpgradeStep::Check,
        undoes: None,
        fetches: None,
        is_rolling: server.wanted_standby().is_some(),
        is_restart: false,
        versions: MajorVersions::default(),
        last_backup: 0,
        failure: None,
        requested_by: change.author.clone(),
    })
}

fn begin_upgrade(server: &mut Application, upgrade: Upgrade) {
    if let Some(backups) = directory_backups(server) {
        backups.orders = upgrade.order;
        server.upgrade = Some(Box::new(upgrade));
    }
}

/// Orders an ordinary backup. Going back needs none, because it changes no data, and must also work if the server
/// does not run.
fn back_up_first(change: &mut Transition<'_>, serves: &ServiceReference, upgrade: &mut Upgrade) -> Result<(), String> {
    if upgrade.undoes.is_some() {
        upgrade.step = UpgradeStep::Switch;
        return Ok(());
    }

    let order = OrderBackup::new(serves.application, serves.service.clone(), BackupTask::Make);
    order.apply(change).map_err(|refusal| refusal.message)?;
    if let Some(backups) = backups_mut(change, serves.application, &serves.service) {
        upgrade.last_backup = backups.last;
        if let Some(wanted) = &mut backups.wanted {
            wanted.requested_by.clone_from(&upgrade.requested_by);
        }
    }

    upgrade.step = UpgradeStep::BackUp;
    Ok(())
}

/// Ends an upgrade, and records the data that it left next to the live data. If the server does not respond, that
/// may be the old data, so it is kept.
fn finish_upgrade(change: &mut Transition<'_>, id: ApplicationId, upgrade: &Upgrade, outcome: &UpgradeOutcome) {
    let MajorVersions { from, to } = upgrade.versions;
    let expires = change.now().after(REPLACED_DATA_KEPT);
    let switch_failure = upgrade.failure.as_deref();

    if from == to {
        let failure = match outcome {
            UpgradeOutcome::Failed(reason) => Some(reason.clone()),
            // A server that could not be stopped responds too, but has not restarted.
            _ if upgrade.is_restart => upgrade.failure.clone(),
            UpgradeOutcome::Serving(_) | UpgradeOutcome::Possible(_) | UpgradeOutcome::Done => None,
        };
        end_upgrade(change, id, upgrade.order, failure);
        return;
    }

    let (is_swapped, failure) = match outcome {
        UpgradeOutcome::Serving(version) if *version != to => {
            let reason = switch_failure.unwrap_or("the data was not replaced");
            let reason = format!("PostgreSQL {version} runs again with its data, because {reason}");
            (false, Some(reason))
        }
        UpgradeOutcome::Failed(reason) => {
            let first_failure = switch_failure.map(|switch_failure| format!("{switch_failure}; then "));
            (true, Some(first_failure.unwrap_or_default() + reason))
        }
        UpgradeOutcome::Serving(_) | UpgradeOutcome::Possible(_) | UpgradeOutcome::Done => (true, None),
    };

    if is_swapped && let Some(server) = change.application(id) {
        let has_toolchains = server.current_version().is_some_and(|version| !version.spec.tools().is_empty());
        server.server_major = has_toolchains.then_some(to);
        record_replaced_data(change, id);
    }

    if let Some(server) = change.application(id)
        && (is_swapped || upgrade.undoes.is_none())
    {
        let number = upgrade.undoes.unwrap_or(upgrade.order);
        let kept = is_swapped.then_some(UpgradeView { from, to, expires });
        server.old_data.retain(|old| old.number != number);
        server.old_data.push(OldServerData { number, kept });
    }

    end_upgrade(change, id, upgrade.order, failure);
}

/// Ends the archive of a server's old data immediately, so that no new point to return to relies on it.
fn record_replaced_data(change: &mut Transition<'_>, server: ApplicationId) {
    let now = change.now();
    if let Some(serves) = change.state.served_by(server).cloned()
        && change.state.follows(ReplayRule::Protection)
        && let Some(backups) = backups_mut(change, serves.application, &serves.service)
    {
        backups.replaced_at = Some(now);
        backups.archive.head = None;
    }
}

pub(super) fn end_upgrade(change: &mut Transition<'_>, id: ApplicationId, order: u64, failure: Option<String>) {
    rolling::settle_rolling_update(change, id);
    let at = change.now();
    let Some(server) = change.application(id) else {
        return;
    };

    server.upgrade = None;
    if let Some(backups) = directory_backups(server) {
        backups.ended = Some(EndedOrder {
            order,
            at,
            failure: failure.map(|reason| truncate_message(&reason)),
            // Older clients know no value for upgrades.
            task: None,
            restored: None,
        });
    }
}

/// The record in which clients find the outcome of a move or an upgrade of a server.
pub(super) fn directory_backups(application: &mut Application) -> Option<&mut Backups> {
    let directory = application.services.first()?.name.clone();
    Some(application.backups.entry(directory).or_default())
}

/// The upgrade of a server that is in progress, with the server's service.
pub fn upgrade_of(state: &State, server: ApplicationId) -> Option<(&ServiceReference, &Upgrade)> {
    let server = state.applications.get(&server)?;
    server.serves.as_ref().zip(server.upgrade.as_deref())
}

/// True while a backup, a restore or an import needs the server of a service.
pub fn has_order(state: &State, serves: &ServiceReference) -> bool {
    copies::backups_of(state, serves.application, &serves.service).is_some_and(|backups| backups.wanted.is_some())
}

/// Why a service has no backup with a number above `last`. None if it has such a backup.
fn failure_of_backup(state: &State, serves: &ServiceReference, last: u64) -> Option<String> {
    let backups = copies::backups_of(state, serves.application, &serves.service);
    if backups.is_some_and(|backups| backups.last > last) {
        return None;
    }

    let reason = backups.and_then(|backups| backups.ended.as_ref()?.failure.as_deref()).unwrap_or("it was canceled");
    Some(format!("could not make a backup first: {reason}"))
}

/// The managed server of a service, if it has major versions and is idle. With a standby, `request` must be a
/// minor update.
fn find_upgradable_server<'a>(
    state: &'a State,
    application: ApplicationId,
    service: &ServiceName,
    request: Option<&UpgradeServer>,
) -> Result<&'a Application, Rejection> {
    let owner = state.find_application(application)?;
    let (kind, managed) = find_server(state, owner, service)?;

    if service_kinds::image_server(state, application, service).is_some() {
        let reason = format!(
            "{} keeps the image that it started with: restore a backup into a new service, which pulls \
             the latest one",
            kind.title
        );
        return Err(RejectionCode::Invalid.with(reason));
    }
    if kind.reads_older {
        let reason = format!(
            "{} reads the data of older versions, so there is nothing to convert: \
             make a backup and install the new `{}`, which is used from the server's next start on",
            kind.title, kind.package
        );
        return Err(RejectionCode::Invalid.with(reason));
    }

    let present_major = servers::live_toolchain(managed).and(managed.server_major);
    let keeps_major = |request: &UpgradeServer| request.to.is_none() || request.to == present_major;
    let is_minor =
        state.follows(ReplayRule::MinorUpdates) && request.is_some_and(|request| !request.undo && keeps_major(request));
    if is_minor {
        rolling::check_ready_to_roll(managed)?;
    } else if managed.wanted_standby().is_some() {
        let reason = format!(
            "a standby cannot follow this upgrade: remove it with `pm service standby {} {service} --off`, and \
             add it again afterwards",
            state.application_argument(owner.id)
        );
        return Err(RejectionCode::Invalid.with(reason));
    }

    losses::check_not_lost(state, owner, service)?;
    check_server_idle(managed, service)?;
    Ok(managed)
}

/// The managed server of a service, with its kind.
fn find_server<'a>(
    state: &'a State,
    owner: &Application,
    service: &ServiceName,
) -> Result<(&'static Server, &'a Application), Rejection> {
    owner.check_not_managed()?;
    check_service(owner, service)?;

    let kind = owner.services.iter().filter(|spec| spec.name == *service).find_map(|spec| server(spec.plugin.as_str()));
    let (Some(kind), Some(managed)) = (kind, state.server_of(owner.id, service)) else {
        let reason = format!(
            "`{service}` has no managed server of its own; an offered server is maintained by its administrator"
        );
        return Err(RejectionCode::Invalid.with(reason));
    };
    Ok((kind, managed))
}

fn check_server_idle(managed: &Application, service: &ServiceName) -> Result<(), Rejection> {
    check_busy(managed)?;
    server_pairs::check_standby_gone(managed)?;
    if managed.upgrade.is_some() || managed.backups.values().any(|backups| backups.wanted.is_some()) {
        let reason = format!("`{service}` is being upgraded, restarted or moved: wait until it has finished");
        return Err(RejectionCode::Busy.with(reason));
    }
    Ok(())
}
