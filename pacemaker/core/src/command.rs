//! Every command that can change the state.
//!
//! Each command is a struct in the folder of its subject, with its rules next to it (`LogCommand`). This file lists
//! them, and nothing else does: the compiler reports what a new command lacks.

mod audit;
pub(crate) mod once;

use common::protocol::Feature;
use serde::{Deserialize, Serialize};

use crate::log_command::DynLogCommand;

pub use crate::applications::DeployedSource;
pub use crate::nodes::JoinTokenRecord;
pub use crate::records::outcome::{ApplyContext, Outcome, Rejection, RejectionCode};
pub use crate::releases::SettingChanges;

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
            pub(crate) fn rules(&self) -> &dyn DynLogCommand {
                match self {
                    $($(Self::$name(command) => command,)+)+
                }
            }
        }
    };
}

commands! {
    act { Act }
    applications::autoscale { Autoscale }
    applications::cluster_hostname { SetHostname, ForgetHostname }
    applications::delete { DeleteApplication, DeleteWithoutBackup }
    applications::deploy { Deploy }
    applications::domains { AddDomain, RemoveDomain }
    applications::expiry { Expire }
    applications::keep { KeepPaths }
    applications::keep::found { KeepFoundData }
    applications::lost { StartEmpty }
    applications::old_packages { DropVersions, ForgetDeleted }
    applications::packages { CommitPackage, ForgetPackages }
    applications::repository {
        ConnectRepository, RenewRepositoryKeys, WantFetch,
        #[serde(rename = "NoteFetch")] RecordFetch
    }
    applications::repository::watch { RecordLook, RecordHook }
    applications::restart { Restart }
    applications::rules { ChangeRule }
    applications::scale { Scale }
    applications::versions { StartVersion, StopVersion, PromoteVersion, DeregisterVersion, Rollback }
    applications::weights { WeighVersion, #[serde(rename = "FailTrial")] FailCanary }
    certificates::authority { SetAuthority, #[serde(rename = "NoteAccount")] RecordAccount }
    certificates::keep {
        KeepCertificate, RemoveCertificate, RenewEarly,
        #[serde(rename = "NoteCertificateFailure")] RecordCertificateFailure
    }
    certificates::zones { SetDnsZone }
    cluster::address_records { RecordAddressChange }
    cluster::firewall { ChangeNetwork }
    cluster::tunnels { ReportTunnel }
    cluster::initialize { InitializeCluster }
    cluster::policy { ChangeWorkspace }
    cluster::protocol { #[serde(rename = "AdoptRelease")] AdoptProtocol }
    cluster::quota { LimitWorkspace }
    cluster::usage { RecordUsage }
    cluster::workspaces { CreateWorkspace, DeleteWorkspace }
    command::once { Once }
    crons::added { AddCron, RemoveCron }
    crons::decide { DecideCrons }
    crons::commands { StartCronRun, SuspendCron, ResumeCron }
    crons::reports { ReportCronRuns, AbandonCronRuns }
    definition::define { Define }
    definition::stopping { SetStopped }
    deployment::command { Deployment }
    health::condition { RecordTrouble }
    health::pages { RecordPages }
    health::watch { FailRelease }
    instances::moving { MoveInstance }
    isolation::change { ChangeIsolation, ContinueIsolation }
    jobs::abort { AbortJob }
    jobs::story { SetFindings }
    jobs::run { StartRun }
    log_drains { AddLogDrain, RemoveLogDrain }
    nodes::addresses { SetPublicAddresses }
    nodes::describe { DescribeNode, RegisterNode }
    nodes::drain { DrainNode, UndrainNode, RemoveNode }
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
    users::accounts {
        #[serde(rename = "InvitePerson")] InviteUser,
        #[serde(rename = "RemovePerson")] RemoveUser,
        SetRole, SetProvider
    }
    users::second_factor { SetSecondFactor }
    users::sessions { LogIn, LogOut }
    users::ssh_keys { AddSshKey, RemoveSshKey }
    users::tokens { CreateToken, RevokeToken, #[serde(rename = "NoteTokenUse")] RecordTokenUse }
    protection { Protect, SetApprovers }
    protection::approvals { AskApproval, DecideApproval, UseApproval }
    protection::marks { MarkPoint }
    protection::points { MakePoint }
    procedures::first_start { ContinueFirstStart }
    procedures::rebalancing { Rebalance, ContinueRebalancing }
    procedures::restoring { RestoreData }
    procedures::returning { ReturnToPoint }
    registries { SetRegistry }
    releases::change { ChangeSettings }
    releases::reveal { RevealVariable }
    services { RecordServices }
    services::attached { AddService, AttachService }
    services::cleanup { DeleteService, #[serde(rename = "NoteChore")] RecordCleanup }
    services::offers { ChangeOffer }
    services::renewal { RenewServices }
    services::servers { MakeServer, RemoveServer }
    data::archives { #[serde(rename = "NoteArchive")] RecordArchive }
    data::archives::recovery { OrderRecovery, #[serde(rename = "NoteRecovery")] RecordRecovery }
    data::backups { OrderBackup }
    data::backups::adoption { AdoptBackup }
    data::backups::buckets { KeepBackups, #[serde(rename = "NoteRemovedObjects")] RecordRemovedObjects }
    data::backups::cluster {
        AcceptRisk, OrderClusterBackup, EndClusterBackups,
        #[serde(rename = "NoteClusterBackup")] RecordClusterBackup,
        #[serde(rename = "NoteClusterDownload")] RecordClusterDownload
    }
    data::backups::cluster::recent { RecordRecentBackup }
    data::backups::final_backups { ExpireFinalBackups }
    data::backups::plans { PlanBackups }
    data::backups::replaced { DeleteBackup }
    data::backups::results { #[serde(rename = "NoteBackup")] RecordBackup }
    data::backups::sets { BackUpSet, RestoreSet }
    data::backups::test_restores { #[serde(rename = "NoteTestRestore")] RecordTestRestore }
    data::backups::uploads { AddUpload }
    data::moves { MoveFiles }
    data::restores::broken_servers { EmptyServer }
    data::restores::dropped { RecordDropped }
    data::restores::side_copies { CopyBackup }
    data::restores::switching { #[serde(rename = "NoteLoaded")] RecordLoaded }
    data::restores::transfer { #[serde(rename = "NoteTransfer")] RecordTransfer }
    data::standbys::files { StepFileStandby }
    data::standbys::files::takeover { RecordRescue, TakeOver }
    data::standbys::postgres { SetStandby, StepReplication }
    data::upgrades { UpgradeServer, #[serde(rename = "NoteUpgrade")] RecordUpgrade }
    data::upgrades::old_data { DeleteOldData, #[serde(rename = "NoteOldDataDeleted")] RecordOldDataDeleted }
}

impl Command {
    /// The newest protocol feature that the command uses. None if every program supports all of it.
    pub fn needs(&self) -> Option<Feature> {
        self.rules().needs()
    }

    /// The release, if the command deploys a source.
    pub(crate) fn release(&self) -> Option<&Deploy> {
        if let Self::Deploy(release) | Self::Deployment(Deployment { release, .. }) = self {
            return Some(release);
        }
        None
    }
}
