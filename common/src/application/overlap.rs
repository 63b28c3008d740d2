//! Decides whether two releases may use the same kept files at once, so that no request waits during a switch.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::VersionSpec;
use super::keep::{COST_NOTICE, KeptPath, SERVICE};

/// The usual names of directories in which each file is written once.
const UPLOAD_DIRECTORIES: [&str; 3] = ["uploads", "media", "images"];

/// The reason why kept paths do not make an instance type exclusive.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum Overlap {
    /// The manifest or `pm set` says `exclusive: false`.
    Allowed,
    /// The application was recognized with only directories of uploads, and has kept nothing else since.
    OnUploads,
}

impl VersionSpec {
    /// True if the application's releases overlap only because it keeps nothing but uploads.
    pub fn overlaps_on_uploads(&self) -> bool {
        self.instance_types.iter().any(|spec| spec.overlap == Some(Overlap::OnUploads))
    }

    /// Lets the types without an `exclusive` key overlap, if only uploads are kept. `declared` are known to be uploads,
    /// whatever their names.
    pub fn allow_overlap_on_uploads(&mut self, declared: &[KeptPath]) {
        for spec in &mut self.instance_types {
            if !self.keep.is_empty() && !spec.leased && spec.overlap.is_none() {
                spec.exclusive = false;
                spec.overlap = Some(Overlap::OnUploads);
            }
        }
        let others = Vec::from_iter(self.keep.iter().filter(|kept| !kept.is_in(declared)).cloned());
        self.end_unsafe_overlap(&others);
    }

    /// Ends [`Overlap::OnUploads`] if one of these paths, or a directory service, may contain a database.
    pub(super) fn end_unsafe_overlap(&mut self, paths: &[KeptPath]) {
        let is_uploads = |kept: &KeptPath| UPLOAD_DIRECTORIES.iter().any(|name| kept.path().ends_with(name));
        let has_other_directory =
            self.services.iter().any(|service| service.is_directory() && service.name.as_str() != SERVICE);
        if paths.iter().all(is_uploads) && !has_other_directory {
            return;
        }

        for spec in &mut self.instance_types {
            if spec.overlap == Some(Overlap::OnUploads) {
                spec.exclusive = true;
                spec.overlap = None;
            }
        }
    }

    /// True if visitors get nothing from this version until the old release has stopped.
    pub fn starts_at_handover(&self) -> bool {
        let types = || self.instance_types.iter();
        types().all(|spec| spec.exclusive) || types().any(|spec| spec.exclusive && spec.is_public())
    }

    /// The cost of its kept files, for notices.
    pub fn cost_notice(&self) -> &'static str {
        if self.starts_at_handover() {
            COST_NOTICE
        } else {
            "all instances run on one machine, and two releases use the files at once during a deployment, which is \
             safe for uploads but not for databases"
        }
    }
}
