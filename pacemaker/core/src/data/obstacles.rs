//! What a backup, a restore or a move is waiting for. The leader waits for exactly what `pm why` reports.

use common::api::conditions::Condition;
use common::api::data_copies::DataCopy;
use common::id::{JobId, ServiceName};

use super::backups::DueOrder;
use crate::records::applications::Application;
use crate::records::backups::orders::{OrderKind, OrderStage};
use crate::records::jobs::DataJob;
use crate::services::ServerState;
use crate::state::State;

impl State {
    /// The machine or server without which an order cannot proceed, and what to do about it.
    pub fn blocker_of(&self, due: &DueOrder) -> Option<String> {
        if matches!(due.order.kind, OrderKind::Adopt(_)) {
            return None;
        }
        let application = self.applications.get(&due.application)?;

        if let Some(moves) = due.order.moves() {
            if moves.has_arrived {
                return None;
            }
            // A takeover does not need the old node.
            let silent =
                [moves.from, moves.to].into_iter().skip(moves.is_takeover.into()).find(|node| self.is_silent(*node))?;
            return Some(format!("{} does not respond", self.describe_node(silent)));
        }

        if self.is_swapping_server(due.application, &due.service) {
            return Some("the files of its server are being swapped".to_owned());
        }
        if let Some(advice) = self.silent_machine(application, &due.service) {
            return Some(advice);
        }

        // Files can be copied while their server is down, and a restore may be what repairs it.
        let copies_files =
            self.image_server(due.application, &due.service).is_some_and(|server| server.current.is_some());
        if copies_files {
            return None;
        }

        match self.server_state(due.application, &due.service) {
            ServerState::Waiting(reason) | ServerState::Failed(reason) => Some(reason),
            ServerState::Absent | ServerState::Running { .. } => None,
        }
    }

    /// The advice for a service whose only machine does not respond.
    pub(crate) fn silent_machine(&self, application: &Application, service: &ServiceName) -> Option<String> {
        let (owner, _) = self.owner_of_files(application, service).ok()?;
        let node = owner.data_node?;
        if !self.is_node(node) || !self.is_silent(node) || owner.replication.is_some() {
            return None;
        }

        let (application, service) = self.owning_service(application, service)?;
        let advice = self.takeover_advice(owner).unwrap_or_else(|| {
            let name = self.application_argument(application.id);
            let has_copy =
                self.copies_of(application, service).iter().any(|copy| copy.is_stored() && copy.survives(node));
            let ending = if has_copy { "`" } else { " --empty`, because it has no backup" };
            let first_step = if self.new_node_for(owner).is_some() { "" } else { "add a machine that can run it, " };
            format!("{first_step}run `pm node remove {node}` and then `pm service restore {name} {service}{ending}")
        });

        Some(format!(
            "the data of `{service}` is on {}, which does not respond: \
             start that machine, or if it is lost for good, {advice}",
            self.describe_node(node),
        ))
    }

    /// The databases of an application's current version whose managed server is down, each with that server.
    pub(crate) fn dead_databases<'a>(
        &'a self,
        application: &'a Application,
    ) -> impl Iterator<Item = (&'a ServiceName, &'a Application)> {
        application.current_services().filter_map(|service| {
            let server = match application.borrowed.get(&service.name) {
                Some(origin) => self.server_of(origin.application, &origin.service),
                None => self.server_of(application.id, &service.name),
            }?;
            (self.condition(server).state == Condition::Down).then_some((&service.name, server))
        })
    }

    /// One line for each database whose managed server is down: the cause, and the commands that help.
    pub(crate) fn describe_dead_databases(&self, application: &Application) -> Vec<String> {
        self.dead_databases(application)
            .filter(|(_, server)| server.lost.is_empty())
            .map(|(service, server)| self.describe_dead_database(application, service, server))
            .collect()
    }

    fn describe_dead_database(&self, application: &Application, service: &ServiceName, server: &Application) -> String {
        if let Some(advice) = server.directory_names().find_map(|directory| self.silent_machine(server, directory)) {
            return advice;
        }

        let best = self.copies_of(application, service).into_iter().find(DataCopy::is_stored);
        let advice = best.map(|copy| {
            let name = self.application_argument(application.id);
            let source = copy.dated_name();
            let flag = copy.backup.map_or_else(|| "--to latest".to_owned(), |number| format!("--backup {number}"));
            format!("; if its files are damaged, `pm service restore {name} {service} {flag}` restores {source}")
        });

        format!(
            "the server of `{service}` is not running: `pm why {}` has the reason{}",
            self.application_argument(server.id),
            advice.unwrap_or_default()
        )
    }

    fn describe_data_job(&self, job: &DataJob) -> String {
        let service = &job.service;
        let waiting_for_start = || {
            format!(
                "waiting for the application to start: `pm why {}` says more",
                self.application_argument(job.orders.application)
            )
        };

        let Some(due) = self.order_of_job(job) else {
            let server = self.applications.get(&job.orders.application);
            let destination = server.and_then(|server| server.wanted_standby()?.destination);
            return match (job.order, destination) {
                (None, _) => format!("replaying the archive of `{service}`"),
                (_, Some(node)) => {
                    format!("waiting for the standby of `{service}` on node {node} to catch up and take over")
                }
                (_, None) => waiting_for_start(),
            };
        };
        if let Some(blocker) = self.blocker_of(&due) {
            return format!("waiting: {blocker}");
        }

        if self.waits_for_set(&due) {
            return "waiting for other services of the set".to_owned();
        }

        match (due.order.moves(), due.order.stage, due.order.source()) {
            (Some(moves), ..) if moves.has_arrived => waiting_for_start(),
            (Some(moves), ..) if moves.is_takeover => format!(
                "waiting for all routers and peers to drop the old instances, and then putting the copy on \
                 node {} in place",
                moves.to
            ),
            (_, Some(OrderStage::Holding), _) if !self.is_stopped(due.application) => {
                format!("waiting for the processes that use `{service}` to stop")
            }
            (Some(moves), None, _) => format!("copying `{service}` to node {} while it is in use", moves.to),
            (Some(_), ..) => "copying the last changes".to_owned(),
            (None, Some(_), _) => format!("putting the new data of `{service}` in place"),
            (None, None, Some(backup)) => format!("loading the data that `{service}` had at {}", backup.data_time()),
            (None, None, None) => format!("copying the data of `{service}`"),
        }
    }

    /// The running jobs on data.
    pub fn data_jobs(&self) -> impl Iterator<Item = JobId> {
        self.data_jobs.keys().copied()
    }

    /// What a job on data is doing or waiting for.
    pub fn progress_of(&self, job: JobId) -> Option<String> {
        Some(self.describe_data_job(self.data_jobs.get(&job)?))
    }
}
