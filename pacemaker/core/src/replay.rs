//! The rules of `apply` that released protocol versions have introduced.
//!
//! They are part of the stored format. A log may have entries of every earlier version, and each entry must give the
//! state that it gave then: pacemakers replay from different snapshots, and later entries name the IDs that earlier
//! ones have assigned. A running cluster follows all of these rules, so no other crate can ask for them.
//!
//! When a protocol version is closed, each [`Feature`](common::protocol::Feature) that `apply` asks for moves here. To
//! add fewer, let the leader decide, and put the result into the command.

use common::protocol::ProtocolVersion;

macro_rules! replay_rules {
    ($($version:literal => [$($(#[$description:meta])+ $name:ident,)+],)+) => {
        /// A rule that does not apply to the entries of earlier protocol versions.
        #[derive(Clone, Copy, Debug, PartialEq, Eq)]
        pub(crate) enum ReplayRule {
            $($($(#[$description])+ $name,)+)+
        }

        impl ReplayRule {
            /// The first protocol version that has it.
            pub(crate) const fn since(self) -> ProtocolVersion {
                match self {
                    $($(Self::$name)|+ => ProtocolVersion($version),)+
                }
            }
        }
    };
}

replay_rules! {
    2 => [
        /// Reserving the names below an application's hostname.
        HostnameClaims,
        /// Sandboxes.
        Sandboxes,
        /// Services that the cluster creates.
        Services,
        /// Leaving out the steps that a job does not need.
        ShortJobs,
        /// Automatic rollbacks.
        AutomaticRollbacks,
        /// Stopping the old release's standalone types at a switch.
        StandaloneSwitch,
        /// The logs of instances that were removed.
        GoneInstances,
    ],
    3 => [
        /// The creation of an application in its audit log.
        ApplicationAudit,
        /// Reserving the cluster's own hostnames.
        ReservedHostnames,
        /// Rules at the routers, and the logins of visitors.
        Rules,
        /// The runtime `image`.
        Images,
        /// The choice of nodes for builds.
        Builders,
        /// Recording who uploaded a package.
        PackageUploaders,
        /// Deleting old packages from a crowded disk.
        PackageCleanup,
        /// Counting restarts while a release is watched.
        RestartsDuringWatch,
        /// Leases for `exclusive: true`.
        Leases,
        /// Keeping the last release that uses a service.
        RetainedServices,
        /// Nightly backups by default.
        NightlyBackups,
        /// Test restores, copies, and backups that are kept for a week.
        TemporaryBackups,
        /// Keeping the replaced data after a restore.
        ReplacedData,
        /// Removing a machine that has the only copy of some data.
        LostData,
        /// Recording the objects of a bucket.
        BucketObjects,
        /// Point-in-time recovery.
        Archives,
    ],
    4 => [
        /// Ending the sessions of a single visitor.
        RevokedVisitors,
        /// Secrets of workspaces.
        WorkspaceSecrets,
        /// The firewall.
        Firewall,
        /// The redirects of an application below another one's path.
        MountedRedirects,
        /// The definitions of applications.
        Definitions,
        /// Forgetting deleted applications.
        DeletedApplications,
        /// Previews that follow their original.
        Previews,
        /// Refusing to unset a variable that a release needs.
        RequiredSettings,
        /// Backups before an update.
        SafeUpdates,
        /// Types that keep running across releases.
        UntouchedTypes,
        /// Failing a job at once if a node refuses its package.
        RefusedPackages,
        /// Comparing releases, and the state of requests.
        ReleaseComparison,
        /// Automatic rollbacks that keep access rules.
        RestrictedRollbacks,
        /// One-off commands on a drained node.
        CommandsDuringDrains,
        /// Choosing the node of kept paths.
        KeptPathNode,
        /// Releases that overlap on kept paths.
        Overlap,
        /// Sets of backups, and jobs for restores and moves.
        DataJobs,
        /// Moving data while its application runs.
        LiveMoves,
        /// Standbys of files, MariaDB, Redis and MongoDB.
        FileStandby,
        /// The index of an archive.
        ArchiveIndex,
        /// Managed MongoDB.
        MongoDb,
    ],
    5 => [
        /// The fields of failures.
        FailureFields,
        /// Remembering the backups from before updates.
        UpdateSets,
        /// Running private images while a preview is scrubbed or workers are stopped.
        PrivateServers,
        /// Deployments that are stored with their settings.
        Deployments,
        /// The isolation of applications.
        Isolation,
        /// Toolchains, and versions of managed servers.
        Toolchains,
        /// The places and times of data that was set aside.
        SetAsideCopies,
        /// Scheduled backups of the cluster with its services.
        CompleteClusterBackups,
        /// Protected applications.
        Protection,
    ],
    6 => [
        /// Restores of missing databases and broken servers, and tests of archives.
        IndependentRestores,
        /// Backups of the cluster after each change.
        RecentClusterBackups,
        /// The changed variables of a release.
        TypedChanges,
        /// Points that own their definition, and returning to one in a job.
        WholePoints,
        /// One-off commands in a failed release.
        FailedReleases,
        /// Minor updates of a database with a standby.
        MinorUpdates,
        /// Keeping found data before a change, files of any name, and a chosen version of a file.
        FoundData,
        /// Remembering why a commit is not live, and renewing the credentials of a repository.
        HeldCommits,
        /// Adding extensions to a database without a manifest.
        AddedExtensions,
    ],
    7 => [
        /// Keeping the result of an incomplete restore.
        IncompleteRestores,
        /// Rollbacks that keep the quantities of `pm scale`.
        ScaledRollbacks,
        /// Rollbacks that start workers at once, and stop the rejected release.
        WorkerRollbacks,
        /// Automatic rollbacks for a crashing worker.
        CrashingWorkers,
        /// Deployments and restores that exclude each other, and the time of migrations.
        ExclusiveRestores,
        /// A limit for replaced data.
        ReplacedDataLimit,
        /// Restores without a number that never choose replaced data or a copy.
        LatestBackups,
        /// Remembering the toolchains of a deleted application's servers.
        DeletedServers,
        /// Following and aborting the command of a cron.
        CronCommands,
        /// Keeping the settings and uploads that an application has written.
        WrittenFiles,
        /// Holding an application until its data is restored.
        RestoreHolds,
        /// Nightly backups of a queue's Redis.
        QueueBackups,
        /// Choosing the node of a directory that is added without a deployment.
        AddedDirectories,
        /// Rehearsals on a copy of production.
        Rehearsals,
    ],
}

impl ReplayRule {
    /// True if entries of this protocol version are applied with the rule.
    pub(crate) fn applies_in(self, protocol: ProtocolVersion) -> bool {
        protocol >= self.since()
    }
}
