//! Error responses (RFC 9457).

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::api::comparison::DryRun;

/// The media type of error responses.
pub const PROBLEM_CONTENT_TYPE: &str = "application/problem+json";

/// An error response (RFC 9457).
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Problem {
    /// The HTTP status.
    pub status: u16,
    /// A stable code for programs, such as `version_not_found`.
    pub code: String,
    /// A short sentence, the same for every occurrence.
    pub title: String,
    /// What was tried, why it failed, and what to do next.
    #[serde(default)]
    pub detail: String,
    /// The errors in a manifest, each with its position.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub faults: Vec<crate::manifest::Fault>,
    /// With the code `consent_required`: the comparison of the refused change, and its ID.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub dry_run: Option<Box<DryRun>>,
}

impl Problem {
    /// A problem that is not about the faults of a manifest.
    pub fn new(status: u16, code: &str, title: &str, detail: impl Into<String>) -> Self {
        Self {
            status,
            code: code.to_owned(),
            title: title.to_owned(),
            detail: detail.into(),
            faults: Vec::new(),
            dry_run: None,
        }
    }

    /// The text to show to a user: the detail, or the title if there is none.
    pub fn message(&self) -> &str {
        if self.detail.is_empty() { &self.title } else { &self.detail }
    }
}

macro_rules! codes {
    ($($(#[$doc:meta])* $name:ident = $text:literal,)+) => {
        /// The problem codes that our own programs act on. Compare [`Problem::code`] with them: that field stays a
        /// string, because later versions add codes.
        #[derive(Clone, Copy, Debug, PartialEq, Eq)]
        pub enum ProblemCode {
            $($(#[$doc])* $name,)+
        }

        impl ProblemCode {
            /// The code as it is sent.
            pub const fn as_str(self) -> &'static str {
                match self {
                    $(Self::$name => $text,)+
                }
            }
        }
    };
}

codes! {
    /// The request waits for an approver of protected applications.
    ApprovalRequired = "approval_required",
    /// The body does not fit its schema.
    BodyInvalid = "body_invalid",
    /// The application has another job.
    Busy = "busy",
    /// The request confirms a comparison that is out of date.
    ComparisonStale = "comparison_stale",
    /// The change has a warning, and the request does not confirm it.
    ConsentRequired = "consent_required",
    /// There is no such cron.
    CronNotFound = "cron_not_found",
    /// There is no such run of a cron.
    CronRunNotFound = "cron_run_not_found",
    /// The files that the application has written are being kept, which must end before the change.
    FilesPending = "files_pending",
    /// The caller lacks a role.
    Forbidden = "forbidden",
    /// The login is not valid.
    LoginRefused = "login_refused",
    /// The node is not a pacemaker.
    MemberNotFound = "member_not_found",
    /// The pacemakers have no leader.
    NoLeader = "no_leader",
    /// The token is not that of a session.
    NoSession = "no_session",
    /// There is no such node.
    NodeNotFound = "node_not_found",
    /// The calling node was removed from the cluster.
    NodeRemoved = "node_removed",
    /// An upload or a log continues at another offset.
    OffsetMismatch = "offset_mismatch",
    /// The package must be uploaded first.
    PackageNotFound = "package_not_found",
    /// There is no such endpoint, perhaps because the pacemaker is older.
    PathNotFound = "path_not_found",
    /// Some pacemakers are too old for the request.
    ProtocolNotActive = "release_not_in_force",
    /// One of the two programs is too old to work with the other.
    ProtocolTooOld = "release_too_old",
    /// The backups for a point to return to are still being made.
    ReturnPointPending = "return_point_pending",
    /// The join token is not valid, or does not grant the roles.
    TokenRefused = "token_refused",
    /// The leader lacks the report that the changes in a node's report refer to.
    WholeReportNeeded = "whole_report_needed",
}

impl PartialEq<ProblemCode> for String {
    fn eq(&self, code: &ProblemCode) -> bool {
        self == code.as_str()
    }
}
