//! The disks of nodes: how fast they are, and what takes their space.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::{Endpoint, Json, NoQuery};
use crate::digest::Digest;
use crate::id::{ApplicationId, ApplicationName, InstanceId, NodeId, VersionId, WorkspaceStub};
use crate::size::ByteSize;
use crate::time::Span;

/// Show what takes disk space, by node and application.
pub const USAGE: Endpoint<(), NoQuery, (), Json<Vec<NodeDisk>>> =
    Endpoint::get("/v1/cluster/disks", "measure the disks", "Show what takes disk space, by node and application");

/// Measure the data directory of one node, which serves this itself.
pub const MEASURE_NODE: Endpoint<(), NoQuery, (), Json<DiskMeasurement>> =
    Endpoint::get("/v1/node/disk", "measure the disk of a node", "Measure the data directory of a node");

/// Write a small file to the disk of one node, which serves this itself.
pub const CHECK: Endpoint<(), NoQuery, (), Json<DiskCheck>> =
    Endpoint::get("/v1/node/disk/check", "check the disk of a node", "Check how fast the disk of a node is");

/// A disk that needs longer to write and flush a small file is too slow. A busy hard disk needs a fifth as long.
pub const SLOW_WRITE: Span = Span(1_500);
/// Old packages are deleted when a disk is fuller than this percentage.
pub const NEARLY_FULL_PERCENT: u64 = 80;
/// With fewer free bytes, a disk is reported: databases and the log of a pacemaker will soon be unable to grow.
pub const LOW_FREE_BYTES: u64 = 256 << 20;
/// With less free space, an instance is restarted. At 100 MB/s, this leaves seven seconds until a database fails over.
const MARGIN_BYTES: u64 = 768 << 20;
/// The margin of a small disk is its size divided by this number, so that the disk is crowded before it is critical.
const MARGIN_SHARE: u64 = 6;

/// The used and free bytes of a disk. Space that is reserved for root counts as neither, as in `df`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct DiskFill {
    /// Bytes in use.
    pub used: u64,
    /// Bytes that can still be written.
    pub free: u64,
}

impl DiskFill {
    /// The used share of the disk, in percent.
    pub fn percent(self) -> u64 {
        let size = self.used.saturating_add(self.free);
        self.used.saturating_mul(100).checked_div(size).unwrap_or(0)
    }

    /// The bytes beyond [`NEARLY_FULL_PERCENT`].
    pub fn excess(self) -> u64 {
        let size = self.used.saturating_add(self.free);
        let allowed = (size / 100).saturating_mul(NEARLY_FULL_PERCENT);
        self.used.saturating_sub(allowed)
    }

    /// The free bytes that the disk's guard defends, if necessary by restarting an instance.
    pub fn margin(self) -> u64 {
        MARGIN_BYTES.min(self.used.saturating_add(self.free) / MARGIN_SHARE)
    }

    /// The bytes that can be written before the disk's guard deletes caches. A router's buffers use only these.
    pub fn spare(self) -> u64 {
        self.free.saturating_sub(self.margin().saturating_mul(2))
    }
}

/// The result of writing a small file.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct DiskCheck {
    /// True if it took longer than [`SLOW_WRITE`].
    pub is_slow: bool,
    /// The usage of the disk.
    pub fill: DiskFill,
    /// True if that is the usage of its inodes, of which fewer are left than of its bytes.
    #[serde(default)]
    pub is_by_inodes: bool,
}

/// The content of a node's data directory.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct DiskMeasurement {
    /// The usage of the disk.
    pub fill: DiskFill,
    /// The bytes of the whole directory.
    pub total: u64,
    /// The bytes of the parts that may belong to an application.
    pub parts: Vec<(DiskPart, u64)>,
    /// More such parts.
    // Upgrade from format 7: its nodes report three kinds of parts here.
    #[serde(default, skip_serializing)]
    pub newer_parts: Vec<(DiskPart, u64)>,
    /// More such parts.
    // Upgrade from format 7: its nodes report the parts of releases here.
    #[serde(default, skip_serializing)]
    pub newest_parts: Vec<(DiskPart, u64)>,
    /// Large files and directories that belong to no application.
    pub large_entries: Vec<LargeEntry>,
}

/// A file or directory at the top of a data directory that takes much of the disk, such as a forgotten dump.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct LargeEntry {
    /// Its path on the node.
    pub path: String,
    /// The disk space that it takes.
    pub bytes: u64,
}

impl LargeEntry {
    /// The size of the entry and its remedy, in two sentences.
    pub fn describe(&self) -> String {
        format!("`{}` takes {}. If you have put it there, move it to another disk.", self.path, ByteSize(self.bytes))
    }
}

/// A part of a data directory, as its node knows it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum DiskPart {
    /// The directories and databases of an application.
    Data(ApplicationId),
    /// The cache of an application's builds.
    Cache(ApplicationId),
    /// The logs of an application's removed instances.
    OldLogs(ApplicationId),
    /// The log of an instance.
    Log(InstanceId),
    /// The `/tmp` of an instance.
    Temporary(InstanceId),
    /// The files that an instance has written over its package, outside kept paths.
    Written(InstanceId),
    /// The files of a removed instance that `pm keep` can still recover.
    Retained(ApplicationId),
    /// The other files of an instance.
    Files(InstanceId),
    /// The files that the instances of a version share.
    Tree(VersionId),
    /// An unpacked part of an application's releases, such as a layer of an image.
    ReleasePart(ApplicationId),
    /// A package or a backup.
    Package(Digest),
}

/// The use of one node's disk.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct NodeDisk {
    /// The node.
    pub node: NodeId,
    /// The node's name.
    pub name: String,
    /// Why it could not be measured. The figures are zero then.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub failure: Option<String>,
    /// The usage of the disk, including other programs' files.
    pub fill: DiskFill,
    /// The applications, the largest first.
    pub applications: Vec<ApplicationDisk>,
    /// The other bytes of the data directory: the replicated log, statistics, the agent's logs, unused packages.
    pub platform: u64,
    /// The parts of `platform` that take at least a tenth of the used space.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub large_entries: Vec<LargeEntry>,
}

impl NodeDisk {
    /// The bytes of all applications.
    pub fn application_bytes(&self) -> u64 {
        self.applications.iter().map(ApplicationDisk::total).fold(0, u64::saturating_add)
    }

    /// The bytes on the same disk, but outside the data directory.
    pub fn other_program_bytes(&self) -> u64 {
        self.fill.used.saturating_sub(self.application_bytes()).saturating_sub(self.platform)
    }
}

/// The bytes of one application on one node, including those of its managed servers.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct ApplicationDisk {
    /// The application's workspace.
    pub workspace: WorkspaceStub,
    /// The application's name.
    pub name: ApplicationName,
    /// Directories and databases, with what restores have replaced.
    pub data: u64,
    /// Backups and archived logs of databases.
    pub backups: u64,
    /// Packages, packed and unpacked.
    pub versions: u64,
    /// Logs.
    pub logs: u64,
    /// The cache of builds.
    pub cache: u64,
    /// The `/tmp` of its instances.
    #[serde(default)]
    pub temporary: u64,
    /// Files that present and removed instances have written outside kept paths.
    #[serde(default)]
    pub unkept: u64,
    /// Toolchains. A shared toolchain counts for only one application.
    #[serde(default)]
    pub toolchains: u64,
}

impl ApplicationDisk {
    /// The bytes of each kind, in the order in which tables show them.
    pub const fn sizes(&self) -> [u64; 8] {
        [self.data, self.backups, self.versions, self.logs, self.cache, self.temporary, self.unkept, self.toolchains]
    }

    /// All its bytes.
    pub fn total(&self) -> u64 {
        self.sizes().into_iter().fold(0, u64::saturating_add)
    }
}
