//! The limits of the state. Every count has a limit, with its reason.

use common::id::HOSTNAME_MAX_BYTES;
use common::time::Span;

/// Workspaces are created by people, a few per team.
pub const WORKSPACES_MAX: usize = 1_000;
/// A cell is designed for 5,000 nodes. Twice that leaves room for nodes that come and go.
pub const NODES_MAX: usize = 10_000;
/// Tokens of users and programs. Each request looks one up.
pub const TOKENS_MAX: usize = 10_000;
/// Tokens that one user has created. A program needs one.
pub const TOKENS_PER_USER_MAX: usize = 100;
/// Workspaces that one token names. A pipeline has a few stages, and each request of the token checks them all.
pub const WORKSPACES_PER_TOKEN_MAX: usize = 20;
/// Users: as many as a large company has.
pub const USERS_MAX: usize = 10_000;
/// Groups with roles. A provider may have thousands, but only a few concern applications.
pub const GROUPS_MAX: usize = 1_000;
/// Roles of one user or group, each for its own scope.
pub const GRANTS_MAX: usize = 100;
/// Sessions of one user. Beyond that, the session that was not used for the longest time ends.
pub const SESSIONS_PER_USER_MAX: usize = 20;
/// SSH keys of one user: one for each computer, with room to spare.
pub const SSH_KEYS_PER_USER_MAX: usize = 20;
/// DNS zones with a provider: more domains than a small company has wildcards for.
pub const DNS_ZONES_MAX: usize = 200;
/// Former hostnames of the cluster. Each one adds a route and a certificate to every application.
pub const OLD_HOSTNAMES_MAX: usize = 3;
/// Backups of the cluster in the bucket. They share their packages.
pub const CLUSTER_BACKUPS_KEPT: usize = 7;
/// Entries in the audit log: a year of a company that makes 130 changes a day.
pub const CHANGES_MAX: usize = 50_000;
/// The newest entries in the audit log, which are kept at any age. It was the limit before protocol version 8.
pub const CHANGES_MIN: usize = 5_000;
/// The longest command line in the audit log: enough for a query, and too short for a pasted script.
pub const COMMAND_LINE_MAX_BYTES: usize = 500;
/// Removed nodes that may come back with their data: more than a cluster loses before someone looks at them.
pub const REMOVED_NODES_KEPT: usize = 100;
/// Join tokens, including used ones: one for each machine of a large delivery.
pub const JOIN_TOKENS_MAX: usize = 1_000;
/// How long a join token is kept after its expiry, so that a node that did not get the response is recognized.
pub const JOIN_TOKEN_KEPT: Span = Span::seconds(3600);
/// Restarts of an instance on one node before another node is tried. With the delays of the hearts (none, then 1 s,
/// doubling), this is about a quarter of a minute of crashes.
pub const RESTARTS_ON_ONE_NODE: u32 = 5;
/// Applications of a cell. Each version adds a few kilobytes to every snapshot.
pub const APPLICATIONS_MAX: usize = 10_000;
/// Versions that are kept per application: enough to go back for weeks, and few enough for a short list.
pub const VERSIONS_PER_APPLICATION_MAX: usize = 20;
/// Stopped versions that stay installed on nodes, because a user might start them again.
pub const REGISTERED_VERSIONS_KEPT: usize = 3;
/// Instances of a cell, which is designed for this number.
pub const INSTANCES_MAX: usize = 100_000;
/// Packages. The garbage collector removes packages that no version needs.
pub const PACKAGES_MAX: usize = 100_000;
/// How long a package that no version needs is kept: from an upload until its deployment, even if the pacemakers are
/// unavailable in between, and long enough to deploy the same package again without an upload.
pub const PACKAGE_GRACE: Span = Span::seconds(60 * 60);
/// Deleted applications that a node is told about, so that it deletes their logs and files. If more were deleted while
/// a node was away, it deletes the other logs when they are old, and keeps the files.
pub const DELETED_APPLICATIONS_MAX: usize = 100;
/// Finished jobs of each group, such as deployments or commands, that are kept per application: as many as a person
/// scrolls through.
pub const JOBS_PER_APPLICATION_MAX: usize = 50;
/// One-off commands of an application that run at the same time. Each costs as much as an instance.
pub const RUNS_PER_APPLICATION_MAX: usize = 20;
/// Finished jobs that are kept in total.
pub const JOBS_MAX: usize = 10_000;
/// Backups of a service that are kept without a schedule: enough for a week.
pub const BACKUPS_KEPT: u32 = 7;
/// Backups of a service that a schedule may keep.
pub const BACKUPS_MAX: u32 = 100;
/// The shortest time between two scheduled proofs of a recovery. No backups are made more often.
pub const PROOF_INTERVAL_MIN: Span = Span::seconds(3_600);
/// Backups of a service that are kept for each occasion, such as imports. A script that imports every minute must not
/// fill a disk.
pub const BACKUPS_PER_OCCASION_MAX: usize = 3;
/// Restored copies next to the data of a service. Each takes as much disk space as the live data.
pub const COPIES_MAX: usize = 5;
/// Backups of deleted services that the cluster keeps: more than a company deletes in a week.
pub const FINAL_BACKUPS_MAX: usize = 1_000;
/// How long data is kept after a restore or an import has replaced it. People notice a wrong restore within days, and
/// the data takes as much disk space as before.
pub const REPLACED_DATA_KEPT: Span = Span::seconds(7 * 24 * 60 * 60);
/// Copies of replaced data that a service keeps: one for each daily restore of that week.
pub const REPLACED_COPIES_MAX: usize = 7;
/// How long the changes to a protected application can be undone: long enough to notice them after a long weekend.
pub const PROTECTED_PERIOD: Span = Span::seconds(7 * 24 * 60 * 60);
/// The age up to which a backup serves the point before a change of settings. Several changes then share a backup.
pub const RECENT_BACKUP: Span = Span::seconds(10 * 60);
/// The points of an application in a week: one every ten minutes, day and night.
pub const POINTS_MAX: usize = 1_000;
/// The definitions of an application's points, as JSON. They are in the state, and a usual definition has 5 kB.
pub const POINT_DEFINITIONS_MAX_BYTES: u64 = 8 << 20;
/// The share of a pacemaker's disk that the backups and packages of all points may take.
pub const POINTS_DISK_PERCENT: u64 = 25;
/// The share of that disk that points leave free for live data, in addition to the next round of scheduled backups.
pub const POINTS_LEAVE_FREE_PERCENT: u64 = 10;
/// The requests that wait for the backups of one application's points: more than its one-off commands.
pub const WAITING_REQUESTS_MAX: usize = 32;
/// The time limit for repeating such a request. After that, it counts as a new request, and needs new backups.
pub const WAITING_REQUEST_TTL: Span = Span::seconds(60);
/// The requests that wait for an approver: more than people would read.
pub const APPROVAL_REQUESTS_MAX: usize = 100;
/// The window of point-in-time recovery: as far back as the nightly backups reach.
pub const RECOVERY_WINDOW: Span = Span::seconds(7 * 24 * 60 * 60);
/// Stored files in the archive of one service, of about 300 bytes of state each. A week of constant writes has 170
/// merged files, up to 60 that are not merged yet, and its base backups.
pub const ARCHIVE_FILES_MAX: usize = 500;
/// The bytes of one service's archive that pacemakers keep: four files of the largest size. A bucket has no limit.
pub const ARCHIVE_MAX_BYTES: u64 = 4 << 30;
/// Services that an administrator offers: a few servers, under a few names.
pub const OFFERS_MAX: usize = 200;
/// Certificates of hostnames, of about 6 kB each, which every router has: one for each application, and half as many
/// again.
pub const CERTIFICATES_MAX: usize = 15_000;
/// Domains that are added to one application: those of the customers of a product. Each has a route on every router.
pub const DOMAINS_MAX: usize = 2_000;
/// Pull requests of one repository that wait for a deployment or removal: enough for a busy afternoon.
pub const PENDING_PULL_REQUESTS_MAX: usize = 100;
/// Pull requests that are remembered per application, with or without a preview: those of a few busy weeks.
pub const PULL_REQUESTS_KEPT: usize = 500;
/// Fetches that are kept per application: a screenful.
pub const FETCHES_KEPT: usize = 20;
/// The longest URL of a repository, and the longest name of a branch.
pub const REPOSITORY_TEXT_MAX_CHARACTERS: usize = 1_000;
/// The bytes of names that a release records for its mounted directories: ten directories with fifty entries each.
pub const SEEDS_MAX_BYTES: usize = 16 << 10;
/// Idempotency keys that are remembered. Clients repeat requests within minutes.
pub const ONCE_KEYS_MAX: usize = 10_000;
/// The longest idempotency key; a UUID has 36 characters.
pub const ONCE_KEY_MAX_CHARACTERS: usize = 128;
/// The longest name from a user or a node.
pub const NAME_MAX_CHARACTERS: usize = 128;
/// Tags of a workspace or node in JSON: they are in every instance's environment.
pub const TAGS_MAX_BYTES: usize = 16 * 1024;
/// The description of a node in JSON: runtimes, tags and addresses of one machine.
pub const NODE_DESCRIPTION_MAX_BYTES: usize = 64 * 1024;
/// The longest failure message: one sentence.
pub const MESSAGE_MAX_BYTES: usize = 1024;
/// The time limit of all prepare commands of a build together.
pub const BUILD_TIMEOUT: Span = Span::seconds(30 * 60);
/// The time without a report after which the leader fails a node's one-off and release commands. They cannot move to
/// another node, so a shorter wait would only cancel migrations on busy machines.
pub const COMMAND_SILENCE_MAX: Span = Span::seconds(20);
/// Actions in one tick. One log entry stays far below a megabyte, and the first observations of a large cluster are
/// spread over several.
pub const ACTIONS_PER_TICK_MAX: usize = 256;
/// Web crons of one application, including those that only older versions have. Their history, and whether they are
/// suspended, is kept with such a version.
pub const CRONS_PER_APPLICATION_MAX: usize = 2_000;
/// Crons of one application that are not from its manifest: more than people maintain by hand.
pub const ADDED_CRONS_MAX: usize = 100;
/// Web crons of a cell: as many as can be due in the same second.
pub const CRONS_MAX: usize = 100_000;
/// Runs that are kept per cron: as many as a person scrolls through, or two days of an hourly cron.
pub const CRON_RUNS_KEPT: usize = 50;
/// Runs that are kept in total, of about 300 bytes each. If there are too many crons for 50 runs each, the crons share
/// this total.
pub const CRON_RUNS_MAX: usize = 100_000;
/// Active runs in total, whether they wait, back off or are running. This is half of the runs that are kept, so a
/// finished run can always make room for a new run.
pub const CRON_LIVE_MAX: u64 = 50_000;
/// Active runs of one cron that may overlap: as many as an application may have running.
pub const CRON_LIVE_PER_CRON: usize = 64;
/// Running requests of one application, so that no cron uses all the time of its instances, or all sockets of a
/// pacemaker.
pub const CRON_RUNNING_PER_APPLICATION: u64 = 64;
/// Commands of crons that run on one node at the same time. Each costs as much as an instance.
pub const CRON_COMMANDS_PER_NODE: usize = 32;
/// Running requests in total: a fifth of the usual limit of open files.
pub const CRON_RUNNING_MAX: u64 = 4_096;
/// Decisions in one command. A log entry stays far below a megabyte, and if many runs are due at the same moment,
/// other work has its turn between their commands.
pub const CRON_DECISIONS_MAX: usize = 512;
/// Reports in one command, for the same reason as [`CRON_DECISIONS_MAX`].
pub const CRON_REPORTS_MAX: usize = 512;
/// How late a slot may run as if it were on time: as long as an election and a pause together, and shorter than the
/// distance between two slots of a cron.
pub const CRON_GRACE: Span = Span::seconds(30);
/// How often it is recorded that crons are still waiting for capacity. A leader that takes over within the rest of
/// [`CRON_GRACE`] then knows that they were not missed.
pub const CRON_SHORTAGE_INTERVAL: Span = Span::seconds(10);
/// How long after its timeout an attempt without a report is lost. By then, the report of the timeout itself would
/// have been committed.
pub const CRON_LOST_AFTER: Span = Span::seconds(5);
/// How far the wall clocks of pacemakers may differ, or be corrected, before a pacemaker ignores the times of another:
/// far more than time synchronization leaves, and less than two slots.
pub const CRON_CLOCK_SLACK: Span = Span::seconds(60);
/// Missed slots that are counted one by one. This number means "at least". A cron that runs every minute reaches it
/// after 16 hours.
pub const CRON_MISSED_COUNTED: u64 = 1_000;
/// Spans of fired slots that are kept per cron: one, and two more for each time the wall clock was set forward and
/// back again.
pub const CRON_FIRED_SPANS: usize = 8;
/// The delay before the first retry. It doubles with each retry.
pub const CRON_BACKOFF_FIRST: Span = Span::seconds(1);
/// The longest delay before a retry.
pub const CRON_BACKOFF_MAX: Span = Span::seconds(60);
/// The length of an application's signing key in hexadecimal digits: 32 bytes.
pub const CRON_KEY_DIGITS: usize = 64;
/// Channels for notifications: one for each user of a large team, and some for its chats.
pub const CHANNELS_MAX: usize = 500;
/// Channels of one user or token, so that a single author cannot take all channels.
pub const CHANNELS_PER_AUTHOR_MAX: usize = 50;
/// Messages that wait for one channel, of up to 3 kB each. People do not read more after an outage.
pub const OUTBOX_MAX: usize = 50;
/// Problems that are reported at the same time. Further problems wait until some are over.
pub const INCIDENTS_MAX: usize = 2_000;
/// Log drains of one application. Each reads all of its output, and has a connection from each of its nodes.
pub const LOG_DRAINS_PER_APPLICATION_MAX: usize = 5;

/// Registries of one workspace. Every build of an image gets all of them; companies use two or three.
pub const REGISTRIES_PER_WORKSPACE_MAX: usize = 32;

/// The visitors of an application that can have a password. Each is in all of its routes.
pub const PASSWORDS_MAX: usize = 100;

/// How long the data on a silent node counts as lost after a restore of the cluster. By then, the restore has removed
/// the lost nodes, and an old node that is still in the cluster has survived.
pub const CLUSTER_RESTORE_WINDOW: Span = Span::seconds(3_600);
/// The value of `Retry-After` while an application waits for its data. Small restores take about this long.
pub const RESTORE_RETRY_AFTER: Span = Span::seconds(60);
/// The longest time that maintenance can hold a request. Browsers give up after five minutes.
pub const MAINTENANCE_HOLD_MAX: Span = Span::seconds(300);

/// Backups of a service that were made for backups of the cluster. Each file of the cluster contains all of them.
pub const CLUSTER_SETS_KEPT: u32 = 2;

/// The services that a definition can add to the services of its manifest. Real applications have fewer than ten.
pub const ADDED_SERVICES_MAX: usize = 100;

/// The deleted applications that can be brought back. Each keeps its settings and packages.
pub const DELETED_DEFINITIONS_MAX: usize = 200;

/// The age above which the standby of files is a problem: it has missed three rounds.
pub const STANDBY_AGE_MAX: Span = Span::seconds(60);
/// The shortest time between two switchovers that follow an application, so that a flapping link does not move its
/// database back and forth.
pub const FOLLOW_INTERVAL: Span = Span::seconds(10 * 60);

/// Half the length of a hostname: a generated hostname puts the version, type, application and workspace in front of
/// the cluster's hostname.
pub const CLUSTER_HOSTNAME_MAX_BYTES: usize = HOSTNAME_MAX_BYTES / 2;

/// The results of rehearsals that are kept per application. Each has a few kilobytes, on every pacemaker.
pub const REHEARSALS_KEPT: usize = 5;

/// The most losses of one standby that are remembered. Each is a takeover, of which even a bad week has few.
pub const LOSSES_MAX: usize = 32;
