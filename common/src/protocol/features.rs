//! Every feature that a program may lack, and the first protocol version that has it.
//!
//! Released versions are closed: their lists never change. A new command, a new field in the log, or a new rule of
//! `apply` gets a line under [`ProtocolVersion::CURRENT`].

use std::fmt;

use super::ProtocolVersion;

macro_rules! features {
    ($($version:literal => [$($name:ident: $description:literal,)*],)+) => {
        /// Something that programs before some protocol version do not know. It is displayed as its name for people.
        #[derive(Clone, Copy, Debug, PartialEq, Eq)]
        pub enum Feature {
            $($(#[doc = $description] $name,)*)+
        }

        impl Feature {
            /// The version of each feature.
            #[cfg(test)]
            const VERSIONS: &[u32] = &[$($(Self::$name.since().0,)*)+];

            /// The first protocol version that has it.
            pub const fn since(self) -> ProtocolVersion {
                match self {
                    $($(Self::$name => ProtocolVersion($version),)*)+
                }
            }
        }

        impl fmt::Display for Feature {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                f.write_str(match self {
                    $($(Self::$name => $description,)*)+
                })
            }
        }
    };
}

features! {
    2 => [
        Users: "users with roles, and their tokens",
        Fingerprints: "fingerprints of requests",
        JoinTokenLifetime: "join tokens with a lifetime",
        RemovedMembers: "recording who removed a pacemaker",
        WorkspaceLimits: "limits of workspaces",
        Settings: "settings",
        Repositories: "repositories",
        Revisions: "commits, and packages of other workspaces",
        Domains: "domains",
        HostnameClaims: "reserving the names below an application's hostname",
        Certificates: "certificates",
        Https: "`https`",
        Timeouts: "`timeouts`",
        Sandboxes: "sandboxes",
        Home: "`application.home`",
        Limits: "enforced `limits`",
        ReleaseCommands: "`application.release`",
        OneOffCommands: "one-off commands",
        CommandCrons: "crons with a `command`",
        Services: "creating services",
        Offers: "services from offers",
        Directories: "`paasmaker.service.filesystem`",
        ServiceVariables: "variables of services",
        Backups: "backups and moves of services",
        ShortJobs: "leaving out the steps that a job does not need",
        Readiness: "the readiness of instances",
        Reachability: "checks of instances by the routers",
        AutomaticRollbacks: "automatic rollbacks",
        StandaloneSwitch: "stopping the old release's standalone types at a switch",
        GoneInstances: "the logs of instances that were removed",
    ],
    3 => [
        SecondFactor: "two-factor authentication",
        SshKeys: "SSH keys",
        ApplicationAudit: "the creation of an application in its audit log",
        WorkspacePolicies: "variables and policies of workspaces",
        Usage: "records of usage",
        Notifications: "notifications",
        LogDrains: "log drains",
        LogLimits: "`application.logs`",
        ClusterBackups: "backups of the cluster",
        ClusterHostnames: "changing the cluster's hostname",
        ReservedHostnames: "reserving the cluster's own hostnames",
        RouterPorts: "taking the ports of URLs from the routers",
        Rules: "rules at the routers",
        DnsProviders: "DNS providers",
        EarlyRenewals: "early renewals of certificates",
        Origins: "the origin of a source",
        RepositoryFolders: "a folder of a repository",
        PublishedSettings: "publishing with settings",
        Images: "images, `apt`, `port` and `public`",
        Registries: "registries",
        Builders: "the settings `builds` and `builds_only`",
        FetchedLanguages: "clean builds, and fetched versions of languages",
        PackageUploaders: "recording who uploaded a package",
        PackageCleanup: "deleting old packages from a crowded disk",
        ReleaseCommandType: "`instance` of release commands",
        RestartsDuringWatch: "counting restarts while a release is watched",
        Autoscaling: "`scale`",
        OnDemand: "`scale`, `sleep`, `static` and `directory`",
        Overload: "recognizing overloaded instances",
        Leases: "leases for `exclusive: true`",
        MovingInstances: "moving instances",
        ShutdownDrains: "draining a machine that shuts down",
        Expiry: "the expiry of applications",
        AddedCrons: "crons outside the manifest",
        KeptPaths: "kept paths (`keep`)",
        SharedStorage: "offers of shared storage",
        ServiceOptions: "`extensions` and `standby` of services",
        RetainedServices: "keeping the last release that uses a service",
        NightlyBackups: "nightly backups by default",
        TemporaryBackups: "test restores, copies, and backups that are kept for a week",
        ReplacedData: "keeping the replaced data after a restore",
        LostData: "removing a machine that has the only copy of some data",
        BucketObjects: "recording the objects of a bucket",
        BucketAddresses: "changing the address of a bucket",
        Archives: "point-in-time recovery",
        DatabaseStandby: "the standby of a database",
        ServerUpgrades: "upgrading a managed server",
    ],
    4 => [
        RecoveryCodes: "recovery codes",
        RevokedVisitors: "ending the sessions of a single visitor",
        WorkspaceSecrets: "secrets of workspaces",
        Heartbeat: "the heartbeat",
        Software: "installing software",
        Firewall: "the firewall",
        PublicAddresses: "public addresses and address records",
        Tunnels: "encrypted traffic between nodes",
        OwnNetworks: "`own_network` and `allow_from`",
        DirectConnections: "connections to a managed server without a gate",
        AccessExceptions: "blocked addresses, open paths and preflights",
        MountedRedirects: "the redirects of an application below another one's path",
        Definitions: "overriding, stopping, publishing, applying and undeleting applications",
        DeletedApplications: "forgetting deleted applications",
        Previews: "previews that follow their original",
        GeneratedSecrets: "generated secrets",
        RequiredSettings: "refusing to unset a variable that a release needs",
        Recipes: "recipes and `backup_first`",
        SafeUpdates: "backups before an update",
        ContainerOptions: "`environment`, `contents`, `read_only`, `restart` and `ready`",
        UntouchedTypes: "types that keep running across releases",
        RefusedPackages: "failing a job at once if a node refuses its package",
        ReleaseComparison: "comparing releases, and the state of requests",
        OptionalComparison: "`compare_releases`",
        RestrictedRollbacks: "automatic rollbacks that keep access rules",
        CommandsDuringDrains: "one-off commands on a drained node",
        KeptImagePaths: "kept paths of images",
        KeptPathNode: "choosing the node of kept paths",
        Overlap: "overlap on kept paths",
        DataJobs: "sets of backups, and jobs for restores and moves",
        LiveMoves: "moving data while its application runs",
        FileStandby: "standbys of files, MariaDB, Redis and MongoDB",
        ArchiveIndex: "the index of an archive",
        BucketVersions: "noting that a bucket keeps versions",
        MongoDb: "MongoDB",
    ],
    5 => [
        FailureFields: "the fields of failures",
        UpdateSets: "remembering the backups from before updates",
        PrivateServers: "running private images while a preview is scrubbed or workers are stopped",
        RevealedVariables: "`pm env get`",
        JobStories: "the plans and comparisons of jobs",
        Deployments: "deployments with settings, which are stored together",
        Isolation: "the isolation of applications",
        Toolchains: "toolchains, and versions of managed servers",
        KeptImageFiles: "kept databases of images",
        ReplacedPaths: "keeping a path instead of another",
        RecipeSupport: "the end of a recipe's support",
        JobFindings: "adding findings to a job",
        InheritedVolumes: "volumes that inherit kept directories",
        SetAsideCopies: "the places and times of data that was set aside",
        CompleteClusterBackups:
            "scheduled backups of the cluster with its services, and accepting the risk without them",
        Protection: "protected applications",
        RepositoryWatches: "polling a repository, and waiting for its checks",
    ],
    6 => [
        IndependentRestores: "restores of missing databases and broken servers, and tests of archives",
        RecentClusterBackups: "backups of the cluster after each change",
        TypedChanges: "the proposed approvers of a request, and the changed variables of a release",
        WholePoints: "points that own their definition, and returning to one in a job",
        RestoreJobs: "cloning a service, and restoring it to a time, in one job",
        Rebalancing: "rebalancing in a job",
        FailedReleases: "one-off commands in a failed release",
        FirstStarts: "deployments that correct and observe a first start",
        CertificateLimits: "recording the rate limits of an authority",
        MinorUpdates: "minor updates of a database with a standby",
        FoundData: "keeping found data before a change, files of any name, and a chosen version of a file",
        HeldCommits: "remembering why a commit is not live, and renewing the credentials of a repository",
        AddedExtensions: "adding extensions to a database without a manifest",
    ],
    7 => [
        IncompleteRestores: "keeping the result of an incomplete restore",
        ScaledRollbacks: "rollbacks that keep the quantities of `pm scale`",
        WorkerRollbacks: "rollbacks that start workers at once, and stop the rejected release",
        CrashingWorkers: "automatic rollbacks for a crashing worker",
        OptionalWarmth: "stopping the previous release at once",
        ExclusiveRestores: "deployments and restores that exclude each other, and the time of migrations",
        ReplacedDataLimit: "a limit for replaced data",
        LatestBackups: "restores without a number that never choose replaced data or a copy",
        DeletedServers: "remembering the toolchains of a deleted application's servers",
        CronCommands: "following and aborting the command of a cron",
        BackupWarnings: "the warnings of a backup",
        RedisFunctions: "the functions of a Redis in its backups",
        PackageParts: "packages that consist of parts",
        BufferedUploads: "`buffer_uploads`",
        HeldClients: "holding the new connections to a database during a switchover",
        WrittenFiles: "keeping the settings and uploads that an application has written",
        RestoreHolds: "holding an application until its data is restored",
        QueueBackups: "nightly backups of a queue's Redis",
        RehearsedPushes: "rehearsing each push of a repository",
        ScheduledProofs: "scheduled proofs of recovery",
        AutomaticTakeovers: "standbys of files, MariaDB, Redis and MongoDB that take over by themselves",
        ReadOnlyAccounts: "read-only accounts of databases",
        EncryptedBuckets: "encrypting the bucket",
        AddedDirectories: "choosing the node of a directory that is added without a deployment",
        ServerSettings: "the settings of managed servers",
        TokenWorkspaces: "tokens for several workspaces",
        AirGaps: "applications whose networks have no way out",
        Rehearsals: "rehearsals on a copy of production",
    ],
    8 => [
        ServerRestarts: "restarting a managed server",
        RequiredPasses: "rehearsals in which no page has worked, and repositories that require a pass",
        ScaledPendingReleases: "scaling a release that is being deployed",
        PreviewsWithoutBackups: "previews without an archive and without scheduled backups",
        GrowingBackupDelays: "a growing delay after faulty backups of the cluster",
        HeldPreviews: "deploying a preview that was held back",
        WithoutBuildah: "refusals of Dockerfiles that do not recommend buildah",
    ],
}

impl Feature {
    /// The feature that needs the highest protocol version.
    pub fn newest(features: impl IntoIterator<Item = Option<Self>>) -> Option<Self> {
        features.into_iter().flatten().max_by_key(|feature| feature.since())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn released_protocol_versions_get_no_new_features() {
        let count = |version| Feature::VERSIONS.iter().filter(|since| **since == version).count();

        assert_eq!([2, 3, 4, 5, 6, 7].map(count), [30, 47, 35, 17, 13, 28]);
        assert!(Feature::VERSIONS.iter().all(|since| *since <= ProtocolVersion::CURRENT.0));
    }

    #[test]
    fn feature_is_supported_from_its_version_on() {
        let supported = [2, 3, 4].map(|version| ProtocolVersion(version).supports(Feature::SshKeys));

        assert_eq!(supported, [false, true, true]);
        assert_eq!(Feature::SshKeys.to_string(), "SSH keys");
    }
}
