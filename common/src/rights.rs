//! The roles of users and programs.

use std::str::FromStr;

use derive_more::Display;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// A role. Each role includes the rights of the roles before it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
#[derive(Display)]
#[display("{}", self.as_str())]
pub enum UserRole {
    /// May read states, logs and explanations.
    Viewer,
    /// May deploy, scale, restart, and run crons.
    Developer,
    /// May delete applications, create workspaces, and manage machines.
    Operator,
    /// May do everything, including assigning roles and letting machines join.
    Admin,
}

impl UserRole {
    /// All roles, in increasing order of their rights.
    pub const ALL: [Self; 4] = [Self::Viewer, Self::Developer, Self::Operator, Self::Admin];

    /// The name of the role, as typed by users.
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Viewer => "viewer",
            Self::Developer => "developer",
            Self::Operator => "operator",
            Self::Admin => "admin",
        }
    }
}

/// The text is not a role.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("the roles are `viewer`, `developer`, `operator` and `admin`")]
pub struct UserRoleError;

impl FromStr for UserRole {
    type Err = UserRoleError;

    fn from_str(text: &str) -> Result<Self, UserRoleError> {
        Self::ALL.into_iter().find(|role| role.as_str().eq_ignore_ascii_case(text)).ok_or(UserRoleError)
    }
}
