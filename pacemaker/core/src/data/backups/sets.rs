//! Sets: backups of all services of an application, which are restored together.
//!
//! Databases are read before files, so that a row finds the upload that it names. A restore loads all backups before it
//! replaces any data (`restores::switching`). If one fails to load, the other restores are canceled.

use std::collections::BTreeMap;

use common::api::backups::BackupSet;
use common::id::{ApplicationId, ServiceName};
use serde::{Deserialize, Serialize};

use crate::data::backups::{check_restorable, submit_order};
use crate::data::jobs::DueOrder;
use crate::data::lost::place_lost_data;
use crate::log_command::{AuditMessage, LogCommand};
use crate::lookups::{backups, data_owners, losses, migrations, previews};
use crate::records::backups::LastSet;
use crate::records::backups::orders::BackupOrder;
use crate::records::outcome::{Outcome, Rejection, RejectionCode};
use crate::state::State;
use crate::transition::Transition;

/// Orders a set.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct BackUpSet {
    /// The application.
    pub application: ApplicationId,
    /// True to leave out what cannot be backed up now, for a backup of the cluster.
    pub is_for_cluster: bool,
}

/// Orders the restore of a set.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RestoreSet {
    /// The application.
    pub application: ApplicationId,
    /// The number of the set; the last complete set if none is given.
    pub set: Option<u64>,
}

impl LogCommand for BackUpSet {
    fn audit(&self, _state: &State) -> Option<AuditMessage> {
        let text = "backed up all services";
        Some(AuditMessage::application(self.application, text))
    }

    fn apply(&self, change: &mut Transition<'_>) -> Result<Outcome, Rejection> {
        let state = &*change.state;
        let id = self.application;
        let application = state.find_application(id)?;
        previews::check_data_may_leave(state, application)?;

        let mut services: Vec<_> = application
            .services
            .iter()
            .map(|service| service.name.clone())
            .filter(|name| backups::can_back_up(state, id, name) || losses::loss_of(state, application, name).is_some())
            .collect();
        let last_set = application.last_set.as_ref();
        let set = BackupSet {
            number: last_set.map_or(1, |last_set| last_set.number.saturating_add(1)),
            size: services.len(),
            is_for_cluster: self.is_for_cluster,
        };
        let order = BackupOrder { set: Some(set), ..BackupOrder::backup(0) };

        let check = |service: &ServiceName| {
            losses::check_not_lost(state, application, service)?;
            data_owners::check_not_moving(state, application, service)?;
            application.is_new_order(service, &order).map(drop)
        };
        if self.is_for_cluster && services.iter().any(|service| check(service).is_ok()) {
            services.retain(|service| check(service).is_ok());
        }
        services.iter().try_for_each(check)?;
        if services.is_empty() {
            let reason = format!("`{}` has no database or directory that can be backed up now", application.name);
            return Err(RejectionCode::Invalid.with(reason));
        }

        order_set(change, id, services.into_iter().map(|service| (service, order.clone())).collect());
        Ok(Outcome::Done)
    }
}

impl LogCommand for RestoreSet {
    fn audit(&self, _state: &State) -> Option<AuditMessage> {
        let text = "restored a set of backups";
        Some(AuditMessage::application(self.application, text))
    }

    fn apply(&self, change: &mut Transition<'_>) -> Result<Outcome, Rejection> {
        let state = &*change.state;
        let id = self.application;
        let application = state.find_application(id)?;

        let mut sets: BTreeMap<u64, Vec<_>> = BTreeMap::new();
        for (service, backups) in &application.backups {
            for (set, backup) in backups.ordinary_backups().filter_map(|backup| Some((backup.set?, backup))) {
                let order = BackupOrder { set: Some(set), ..BackupOrder::restore(backup.clone()) };
                sets.entry(set.number).or_default().push((service.clone(), order));
            }
        }

        sets.retain(|number, orders| {
            self.set.is_none_or(|wanted| wanted == *number)
                && orders.iter().all(|(_, order)| order.set.is_some_and(|set| set.size == orders.len()))
        });
        let Some((_, orders)) = sets.pop_last() else {
            let reason = format!(
                "there is no such set, or one of its backups is missing: `pm service backup {} --all` makes one",
                state.application_argument(id)
            );
            return Err(RejectionCode::Invalid.with(reason));
        };

        restore_set(change, id, orders)?;
        Ok(Outcome::Done)
    }
}

/// Orders the restores of a set, unless they are running already.
pub(crate) fn restore_set(
    change: &mut Transition<'_>,
    id: ApplicationId,
    orders: Vec<(ServiceName, BackupOrder)>,
) -> Result<(), Rejection> {
    let state = &*change.state;
    let application = change.state.find_application(id)?;

    for (service, order) in &orders {
        data_owners::check_not_moving(state, application, service)?;
        check_restorable(state, application, service)?;
        if !application.is_new_order(service, order)? {
            return Ok(());
        }
        migrations::check_not_migrating(state, application, service)?;
    }

    for (service, _) in &orders {
        place_lost_data(change, id, service)?;
    }
    order_set(change, id, orders);
    Ok(())
}

fn order_set(change: &mut Transition<'_>, id: ApplicationId, orders: Vec<(ServiceName, BackupOrder)>) {
    let services = orders.iter().map(|(service, _)| service.clone()).collect();
    let number = orders.iter().find_map(|(_, order)| order.set).map_or(0, |set| set.number);
    for (service, order) in orders {
        submit_order(change, id, &service, order);
    }

    // The backups of a point have no set of their own.
    if let Some(application) = change.application(id)
        && number > 0
    {
        let last = application.last_set.get_or_insert_default();
        *last = LastSet { number: last.number.max(number), services };
    }
}

/// The other orders of an order's set that are in progress.
pub fn rest_of_set(
    state: &State,
    application: ApplicationId,
    own_service: &ServiceName,
    own_order: &BackupOrder,
) -> Vec<DueOrder> {
    if own_order.set.is_none() {
        return Vec::new();
    }

    state
        .applications
        .get(&application)
        .into_iter()
        .flat_map(|owner| &owner.backups)
        .filter(|(service, _)| *service != own_service)
        .filter_map(|(service, backups)| {
            let order = backups.wanted.clone().filter(|order| order.set == own_order.set)?;
            Some(DueOrder { application, service: service.clone(), order })
        })
        .collect()
}
