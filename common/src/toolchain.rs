//! Toolchains: exact versions of languages, package managers and PostgreSQL, which the cluster stores like packages.
//!
//! ```text
//! project ─► `tools: {node: 22}` ─► ToolSpec ─► the build chooses and fetches ─► Toolchain ─► mounted in each sandbox
//! ```
//! [`tools`] lists what exists, and [`choice`] selects a version. `project::version` reads what a project asks for,
//! `pacemaker_views::toolchains` decides what a release keeps, and `heart::toolchains` fetches and mounts them.

pub mod choice;
pub mod range;
pub mod tools;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::digest::PackageReference;

pub use self::tools::Tool;

/// The directory of toolchains in a sandbox. Their programs contain their own paths, so it can never change.
pub const DIRECTORY: &str = "/run/paasmaker/tools";

/// The request that every version fulfills. It selects the current long-term release, if the tool has any.
pub const ANY: &str = "latest";

/// The credential with the directory of a managed server's client programs. Only `pm service client` gets it.
pub const PROGRAMS_CREDENTIAL: &str = "programs";

/// The variable with the major version in which a managed server creates its data, if it has a toolchain for that.
pub const MAJOR_VARIABLE: &str = "SERVER_MAJOR";

/// A tool that a runtime needs.
#[serde_with::skip_serializing_none]
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct ToolSpec {
    /// The name of the tool, such as `node`.
    pub name: String,
    /// A version, a range, or [`ANY`].
    pub wanted: String,
    /// The series that is preferred over the current long-term release, such as the one that ran before.
    pub series: Option<String>,
    /// True if the node's own program may be used if the toolchain cannot be fetched.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_optional: bool,
    /// True in the assignment of an instance that does not need it.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_left_out: bool,
    /// None until a build has chosen it.
    pub toolchain: Option<Toolchain>,
}

/// An exact version of a tool, with the libraries that it needs.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Toolchain {
    /// The name of the tool.
    pub name: String,
    /// The exact version.
    pub version: String,
    /// The processors that it runs on, such as `x86_64`.
    pub architecture: String,
    /// The toolchain's files.
    pub package: PackageReference,
}

/// The tools that a build must choose versions for.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct OpenTools {
    /// The tools without a toolchain.
    pub wanted: Vec<ToolSpec>,
    /// The toolchains that the cluster already has of these tools.
    pub stored: Vec<Toolchain>,
}

impl OpenTools {
    /// True if the build has nothing to choose.
    pub const fn is_empty(&self) -> bool {
        self.wanted.is_empty()
    }
}

/// A tool of a release.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct ToolView {
    /// The name of the tool, as under `tools` in a manifest.
    pub name: String,
    /// The version or range that the release asks for.
    pub wanted: String,
    /// The exact version.
    pub version: String,
    /// True for a program that is installed on the nodes, instead of a toolchain.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_installed: bool,
    /// True if its makers no longer fix this version.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub has_ended: bool,
    /// A newer patch release that the release's request allows.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub newer: Option<String>,
    /// The command that upgrades the tool, if it is the program of a managed server.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub upgrade_command: Option<String>,
}

impl ToolView {
    /// The advice for a version that has ended, if the project allows no later series.
    pub fn pin_advice(&self) -> Option<String> {
        let tool = Tool::find(&self.name)?;
        let wanted = &self.wanted;

        let mut newest = tool.default_series.map_or_else(|| vec![u32::MAX], range::numbers);
        newest.extend([u32::MAX; 2]);
        if !self.has_ended || tool.allows(wanted, &newest) {
            return None;
        }

        Some(format!("the project asks for `{wanted}`, so change that and deploy"))
    }

    /// The reason to update the tool, if there is one.
    pub fn concern(&self) -> Option<String> {
        if self.has_ended {
            return Some("past its end of life".to_owned());
        }
        self.newer.as_ref().map(|newer| format!("{newer} is available"))
    }
}

/// For example, `Node.js 22.22.3`.
impl std::fmt::Display for ToolView {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let title = Tool::find(&self.name).map_or(&*self.name, |tool| tool.title);
        let place = if self.is_installed { " of the nodes" } else { "" };
        write!(f, "{title} {}{place}", self.version)
    }
}

impl ToolSpec {
    /// A request for which no version has been chosen.
    pub fn new(name: &str, wanted: &str) -> Self {
        Self { name: name.to_owned(), wanted: wanted.to_owned(), ..Self::default() }
    }

    /// True if both ask for the same versions of the same tool.
    pub fn is_same_request(&self, other: &Self) -> bool {
        self.name == other.name && self.wanted == other.wanted
    }
}

/// The directory of a toolchain in a sandbox.
pub fn directory(name: &str, version: &str) -> String {
    format!("{DIRECTORY}/{name}-{version}")
}

impl Toolchain {
    /// The toolchain's directory in a sandbox.
    pub fn directory(&self) -> String {
        directory(&self.name, &self.version)
    }
}
