//! Every command that can change the state.
//!
//! Each command is a struct in the folder of its subject, with its rules next to it (`LogCommand`). This file lists
//! them, and nothing else does: the compiler reports what a new command lacks.

pub(crate) mod audit;
pub mod once;

use common::protocol::Feature;
use serde::{Deserialize, Serialize};

use crate::log_command::{AuditMessage, LogCommand};
use crate::state::State;

pub use crate::nodes::join::JoinTokenRecord;
pub use crate::records::outcome::{ApplyContext, Outcome, Rejection, RejectionCode};
pub use crate::releases::change::SettingChanges;

/// Defines [`Command`] from the structs of each module.
macro_rules! commands {
    ($($($module:ident)::+ { $($(#[$attribute:meta])* $name:ident),+ })+) => {
        $(pub use crate::$($module::)+{$($name),+};)+

        /// A requested change. It takes effect when it has been committed and applied.
        #[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
        #[expect(missing_docs, reason = "each struct says what it does")]
        pub enum Command {
            $($($(#[$attribute])* $name($name),)+)+
        }

        impl Command {
            /// The rules of the command.
            pub(crate) fn rules(&self) -> &dyn LogCommand {
                match self {
                    $($(Self::$name(command) => command,)+)+
                }
            }
        }
    };
}

commands! {
    act { Act }
    applications::delete { DeleteApplication, DeleteWithoutBackup }
    applications::expiry { Expire }
    certificates::authority { SetAuthority, #[serde(rename = "NoteAccount")] RecordAccount }
    certificates::keep {
        KeepCertificate,
        RemoveCertificate,
        RenewEarly,
        #[serde(rename = "NoteCertificateFailure")] RecordCertificateFailure
    }
    certificates::zones { SetDnsZone }
    cluster::initialize { InitializeCluster }
    cluster::protocol { #[serde(rename = "AdoptRelease")] AdoptProtocol }
    command::once { Once }
    crons::added { AddCron, RemoveCron }
    crons::assigned { AssignCronCommand }
    crons::commands { StartCronRun, AbortCronRun, SuspendCron, ResumeCron }
    crons::decide { DecideCrons }
    crons::reports { ReportCronRuns, AbandonCronRuns }
    data::archives { #[serde(rename = "NoteArchive")] RecordArchive }
    data::archives::recovery { OrderRecovery, #[serde(rename = "NoteRecovery")] RecordRecovery }
    data::backups { OrderBackup }
    data::backups::adoption { AdoptBackup }
    data::backups::buckets { KeepBackups, #[serde(rename = "NoteRemovedObjects")] RecordRemovedObjects }
    data::backups::cluster {
        AcceptRisk,
        OrderClusterBackup,
        EndClusterBackups,
        #[serde(rename = "NoteClusterBackup")] RecordClusterBackup,
        #[serde(rename = "NoteClusterDownload")] RecordClusterDownload
    }
    data::backups::cluster::recent { RecordRecentBackup }
    data::backups::final_backups { ExpireFinalBackups }
    data::backups::plans { PlanBackups }
    data::backups::proofs { ScheduleProofs }
    data::backups::releases { StepReleaseBackup }
    data::backups::replaced { DeleteBackup }
    data::backups::sets { BackUpSet, RestoreSet }
    data::backups::test_restores { #[serde(rename = "NoteTestRestore")] RecordTestRestore }
    data::backups::uploads { AddUpload }
    data::incomplete_restores { RecordIncompleteRestore }
    data::lost_writes { AcceptLosses, RecordRescueFailure }
    data::moves { MoveFiles }
    data::restores::broken_servers { EmptyServer }
    data::restores::dropped { RecordDropped }
    data::restores::exchange { StepExchange }
    data::restores::side_copies { CopyBackup }
    data::restores::switching { #[serde(rename = "NoteLoaded")] RecordLoaded }
    data::restores::transfer { #[serde(rename = "NoteTransfer")] RecordTransfer }
    data::results { #[serde(rename = "NoteBackup")] RecordBackup }
    data::standbys::files { StepFileStandby }
    data::standbys::files::fence { StepFence }
    data::standbys::files::takeover { RecordRescue }
    data::standbys::postgres { SetStandby, StepReplication }
    data::start_empty { StartEmpty }
    data::takeover { TakeOver, TakeOverTogether }
    data::upgrades { UpgradeServer, #[serde(rename = "NoteUpgrade")] RecordUpgrade }
    data::upgrades::restart { RestartServer }
    data::upgrades::old_data { DeleteOldData, #[serde(rename = "NoteOldDataDeleted")] RecordOldDataDeleted }
    definition::define { Define }
    definition::stopping { SetStopped }
    definition::stored_secrets { SealStoredSecrets }
    deployment { Deployment }
    deployment::found_data { KeepFoundData }
    deployment::keep_in_place { KeepInPlace, KeepAndDelete }
    health::baseline { StartBaseline }
    health::condition { RecordTrouble }
    health::installer { RecordInstaller }
    health::pages { RecordPages }
    health::watch { FailRelease }
    instances::moving { MoveInstance }
    isolation::change { ChangeIsolation, ContinueIsolation }
    job_steps::abort { AbortJob }
    job_steps::server_removal { RemoveServer }
    jobs::run { StartRun }
    jobs::story { SetFindings }
    kept_paths { KeepPaths }
    log_drains { AddLogDrain, RemoveLogDrain }
    managed_servers { MakeServer }
    managed_servers::settings { ConfigureServer, RecordServerSettings }
    network::address_records { RecordAddressChange }
    network::firewall { ChangeNetwork }
    network::tunnels { ReportTunnel }
    nodes::addresses { SetPublicAddresses }
    nodes::describe { DescribeNode, RegisterNode }
    nodes::drain { DrainNode, UndrainNode, StopWorkers, RemoveNode }
    nodes::join { CreateJoinToken, JoinNode }
    nodes::membership { #[serde(rename = "NoteMemberRemoved")] RecordMemberRemoved }
    nodes::readmit { ReadmitNode }
    nodes::router_ports { #[serde(rename = "NoteRouterPorts")] RecordRouterPorts }
    nodes::shutdown { DrainForShutdown }
    nodes::software { RecordInstallation }
    notifications::channels { AddChannel, RemoveChannel, SetMailServer, SetHeartbeat }
    notifications::incidents {
        #[serde(rename = "NoteIncidents")] RecordIncidents,
        #[serde(rename = "NoteDelivery")] RecordDelivery
    }
    packages::old { DropVersions, ForgetDeleted }
    packages::parts { CommitParts }
    packages::stored { CommitPackage, ForgetPackages }
    procedures::first_start { ContinueFirstStart }
    procedures::rebalancing { Rebalance, ContinueRebalancing }
    procedures::rehearsing { Rehearse, ContinueRehearsal, InterruptRehearsal }
    procedures::rehearsing::login { SetRehearsalLogin }
    procedures::restoring { RestoreData }
    procedures::returning { ReturnToPoint }
    protection { Protect, SetApprovers }
    protection::approvals { AskApproval, DecideApproval, UseApproval }
    protection::marks { MarkPoint }
    protection::points { MakePoint }
    releases::assets { PurgeAssets }
    releases::change { ChangeSettings }
    releases::deploy { Deploy }
    releases::restart { Restart }
    releases::reveal { RevealVariable, RevealCredentials }
    releases::versions { StartVersion, StopVersion, PromoteVersion, DeregisterVersion, Rollback, RollbackTo }
    releases::weights { WeighVersion, #[serde(rename = "FailTrial")] FailCanary }
    repositories::connection {
        ConnectRepository,
        RenewRepositoryKeys,
        WantFetch,
        #[serde(rename = "NoteFetch")] RecordFetch
    }
    repositories::previews { RecordPullRequest, StepTemplate }
    repositories::watch { RecordLook, RecordHook }
    routes::cluster_hostname { SetHostname, ForgetHostname }
    routes::domains { AddDomain, RemoveDomain }
    routes::rules { ChangeRule }
    scaling::autoscale { Autoscale }
    scaling::scale { Scale }
    services { RecordServices, FailServices }
    services::attached { AddService, AttachService }
    services::cleanup { DeleteService, #[serde(rename = "NoteChore")] RecordCleanup }
    services::offers { ChangeOffer }
    services::read_only { AddReadOnlyAccount, AttachReadOnly, RevokeReadOnlyPassword }
    services::renewal { RenewServices }
    services::retained { ForgetBucket }
    users::accounts {
        #[serde(rename = "InvitePerson")] InviteUser,
        #[serde(rename = "RemovePerson")] RemoveUser,
        SetRole,
        SetProvider
    }
    users::second_factor { SetSecondFactor, RequireSecondFactor }
    users::sessions { LogIn, LogOut }
    users::ssh_keys { AddSshKey, RemoveSshKey }
    users::tokens { CreateToken, RevokeToken, #[serde(rename = "NoteTokenUse")] RecordTokenUse }
    workspaces::lifecycle { CreateWorkspace, DeleteWorkspace }
    workspaces::policy { ChangeWorkspace }
    workspaces::quota { LimitWorkspace }
    workspaces::registries { SetRegistry }
    workspaces::usage { RecordUsage }
}

impl Command {
    /// The feature that the command uses. None if the last release understands all of it.
    pub fn needs(&self) -> Option<Feature> {
        self.rules().needs()
    }

    /// Describes the command for the audit log. None if the cluster proposes it by itself.
    pub fn audit(&self, state: &State) -> Option<AuditMessage> {
        self.rules().audit(state)
    }

    /// The release, if the command deploys a source.
    pub fn release(&self) -> Option<&Deploy> {
        if let Self::Deploy(release) | Self::Deployment(Deployment { release, .. }) = self {
            return Some(release);
        }
        None
    }
}
