//! The features that the last release lacks. A rolling upgrade uses them only once every pacemaker has them.
//!
//! A new command, a new field in the log, or a new rule of `apply` gets a line here. The next release deletes all lines
//! with the code that asks for them, except that the rules of `apply` move to the core's module `replay`.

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
    8 => [
        ServerRestarts: "restarting a managed server",
        RequiredPasses: "repositories that require a passed rehearsal",
        ScaledPendingReleases: "scaling a release that is being deployed",
        PreviewsWithoutBackups: "previews without an archive and without scheduled backups",
        FilePacks: "backups of files that store only what has changed",
        ReleaseBackups: "backups before release commands",
        GrowingBackupDelays: "a growing delay after faulty backups of the cluster",
        CompleteUndeletes: "undeleting an application with its accounts and buckets, or by its ID",
        StoppedPreviousReleases: "stopping the previous release, and starting it for a comparison",
        KeptSecrets: "rollbacks that keep replaced secrets, or wait for consent",
        ConfirmedFetches: "consent to the warnings of a deployment from a repository",
        FoundFilesInBackups: "keeping found files before a nightly or a final backup",
        ExplicitScopes: "tokens and roles that cover the whole cluster only on request",
        RequiredSecondFactor: "requiring a second factor",
        ShortenedGracePeriods: "shortening the grace period of finishing workers",
        PrivateReleases: "the login at the hostnames of releases that are not current",
        ClosedInstallers: "the login in front of an installer",
        WithoutBuildah: "refusals of Dockerfiles that do not recommend buildah",
        RestartsWithoutBuilder: "restarting a release that no node could build again",
        PublicFiles: "publishing files with `public_files`",
        RecognizedSecrets: "sealing variables that are secrets by their name or value",
        FailedServices: "failing a job whose services cannot be provided",
        SharedProxies: "trusted proxies that all routers share",
        OffersWithTls: "offers that require TLS",
        RedisBackups: "nightly backups of every Redis that keeps its keys",
        DeletedSchedules: "remembering the schedules of a deleted application",
        NumberedRollbacks: "rollbacks that name their release",
        ChannelsLeaveWithUsers: "removing the channels of a removed user",
        BuildsWhilePublishing: "workers that keep running while published code is built",
        ServerCopies: "copies of a PostgreSQL that are servers of their own",
        RehearsalEvidence: "rehearsals that compare schemas, or log in",
        SafePreviews: "previews with templates, limits and hostnames of their own",
        OnePlan: "one plan for all applications",
        BrokenLinks: "databases and routers that avoid a broken link",
        AnnouncedLosses: "announcing the writes that a takeover has lost",
        DamagedArchives: "recovering up to a missing file of an archive",
        CheckedPassphrases: "refusing a passphrase that differs from the present one",
        PrimaryDomains: "primary domains",
        EarlierAssets: "serving the hashed files of earlier releases",
        DeclaredUploads: "overlapping releases with any directory of uploads",
        RevealedCredentials: "showing the credentials of a service",
        SentChanges: "assignments, routing tables and reports with only their changes",
        SleepingDatabases: "databases that sleep with their application",
        CronsThatLetSleep: "crons with `wake: false`",
        ManyDomains: "more than 200 domains",
        DomainTokens: "tokens that are limited to domains",
        History: "the results of jobs and the arguments of commands in the audit log",
    ],
}
