//! Starts the duties of a pacemaker.

use std::sync::Arc;

use host::boxed;
use tokio::task::JoinSet;
use tokio_util::sync::CancellationToken;

use crate::data::backups::cluster::ScheduledBackups;
use crate::data::backups::cluster::recent::BackupsAfterChanges;
use crate::data::{
    Archiver, BackupSchedule, BaseFollowing, CopyGathering, DataDrains, DatabaseChecks, Discards, FileStandbys,
    FollowingServers, JobProgress, OldDataDeletions, Recoveries, ReleaseBackups, Rescues, TestRestores, Upgrades,
};
use crate::duties::address_records::AddressRecordDuty;
use crate::duties::autoscaling::Autoscaling;
use crate::duties::canaries::Canaries;
use crate::duties::certificates::{CertificateIssuer, RenewalInformation};
use crate::duties::crowded_disks::CrowdedDisks;
use crate::duties::fences::Fences;
use crate::duties::isolation::IsolationRestarts;
use crate::duties::notifications::{AlertMonitor, Deliveries, OutageMonitor, Sources};
use crate::duties::proofs::ScheduledProofs;
use crate::duties::rebalancing::RebalanceDuty;
use crate::duties::repositories::{Repositories, RepositoryWatches, start_preview_duties};
use crate::duties::runner::Duties;
use crate::duties::site_restarts::SiteRestarts;
use crate::duties::spreading::SpreadDuty;
use crate::duties::standbys::Standbys;
use crate::duties::stored_secrets::StoredSecrets;
use crate::expiries::Expiries;
use crate::first_start::FirstStarts;
use crate::found_files::NightlyKeeping;
use crate::http::{self, Api};
use crate::rehearsals::Rehearsals;
use crate::rehearsals::baselines::StatementBaselines;
use crate::services::sleep::SleepRestarts;
use crate::services::{ServerSettingsDuty, ServiceDuty};

/// Starts the loops of the leader's duties, and those that every pacemaker runs, such as the copying of logs.
pub(super) fn start_duties(tasks: &mut JoinSet<()>, api: &Arc<Api>, stop: &CancellationToken) {
    let proposer = &api.proposer;
    let context = &api.context;
    let logs = api.instance_logs.clone();
    tasks.spawn(boxed(logs.copy(proposer.clone(), stop.clone())));
    let outage_monitor = OutageMonitor { proposer: proposer.clone(), sender: api.sender() };
    let reporting = outage_monitor.clone().report_missing_leader(stop.clone());
    tasks.spawn(boxed(reporting));
    tasks.spawn(boxed(http::note_onsets(Arc::clone(api))));

    let mut duties = Duties::new(tasks, proposer, &api.replica, stop);
    crate::duties::health::start(&mut duties, api.examiner());
    let repositories = Repositories::new(proposer, context, &api.one_offs);

    duties.start(ServiceDuty::new(proposer, context.clone(), &api.job_logs));
    duties.start(ServerSettingsDuty::new(proposer, context.clone()));
    duties.start(FirstStarts(Arc::clone(api)));
    duties.start(NightlyKeeping(Arc::clone(api)));
    duties.start(Rehearsals(Arc::clone(api)));
    duties.start(StatementBaselines::new(context.clone(), api.leader.clone()));
    duties.start(api.image_updates.clone());
    duties.start(api.meter());
    duties.start(ScheduledProofs { proposer: proposer.clone(), replica: Arc::clone(&api.replica) });
    duties.start(Expiries(Arc::clone(api)));
    duties.start(StoredSecrets::new(proposer, &context.sealer));
    duties.start(IsolationRestarts { proposer: proposer.clone() });
    duties.start(Canaries {
        proposer: proposer.clone(),
        replica: Arc::clone(&api.replica),
        statistics: Arc::clone(&api.statistics),
    });
    duties.start(Autoscaling {
        leader: api.leader.clone(),
        waker: api.one_offs.waker(),
        proposer: proposer.clone(),
        replica: Arc::clone(&api.replica),
        statistics: Arc::clone(&api.statistics),
    });

    duties.start(repositories.clone());
    duties.start(RepositoryWatches::new(repositories.clone()));
    start_preview_duties(&mut duties, &repositories);

    start_data_duties(api, &mut duties);
    duties.start(outage_monitor);
    duties.start(SpreadDuty::new(proposer, &api.leader, &api.replica));
    duties.start(SiteRestarts::new(proposer, &api.leader, &api.replica));
    duties.start(RebalanceDuty {
        proposer: proposer.clone(),
        leader: api.leader.clone(),
        replica: Arc::clone(&api.replica),
    });
    duties.start(CrowdedDisks::new(proposer, &api.members, &api.replica));

    duties.start(AlertMonitor {
        term: 0,
        proposer: proposer.clone(),
        sources: Sources {
            image_updates: api.image_updates.clone(),
            replica: Arc::clone(&api.replica),
            members: api.members.clone(),
            statistics: Arc::clone(&api.statistics),
            leader: api.leader.clone(),
        },
    });
    duties.start(Deliveries { proposer: proposer.clone(), sender: api.sender() });
    start_name_duties(api, &mut duties);
}

/// Starts the duties for certificates and DNS records.
fn start_name_duties(api: &Api, duties: &mut Duties<'_>) {
    let certificates = CertificateIssuer::new(&api.proposer, &api.context);
    duties.start(RenewalInformation(certificates.clone()));
    duties.start(certificates);
    duties.start(AddressRecordDuty { proposer: api.proposer.clone(), context: api.context.clone() });
}

/// Starts the duties that keep the data of services.
fn start_data_duties(api: &Api, duties: &mut Duties<'_>) {
    let backups = api.backups();
    duties.start(Standbys {
        proposer: api.proposer.clone(),
        context: api.context.clone(),
        members: api.members.clone(),
        backups: backups.clone(),
    });
    duties.start(JobProgress { replica: Arc::clone(&api.replica), logs: api.job_logs.clone() });
    duties.start(FileStandbys(backups.clone()));
    duties.start(Fences { proposer: api.proposer.clone(), leader: api.leader.clone(), context: api.context.clone() });
    duties.start(Rescues(backups.clone()));
    duties.start(DataDrains(backups.clone()));
    duties.start(FollowingServers(backups.clone()));
    duties.start(Upgrades(backups.clone()));
    duties.start(OldDataDeletions(backups.clone()));
    duties.start(backups.clone());
    duties.start(Archiver::new(&backups));
    duties.start(Recoveries(backups.clone()));
    duties.start(ReleaseBackups(backups.clone()));
    duties.start(Discards(backups.clone()));
    duties.start(CopyGathering(backups.clone()));
    duties.start(BaseFollowing(backups.clone()));
    duties.start(DatabaseChecks(backups.clone()));
    duties.start(SleepRestarts {
        proposer: api.proposer.clone(),
        leader: api.leader.clone(),
        replica: Arc::clone(&api.replica),
    });
    duties.start(TestRestores(backups.clone()));

    if let Some(writer) = api.backup_writer() {
        let scheduled = ScheduledBackups::new(writer, backups.clone());
        duties.start(BackupsAfterChanges(scheduled.clone()));
        duties.start(scheduled);
    }
    duties.start(BackupSchedule(backups));
}
