//! The values of settings.

use serde::{Deserialize, Serialize};

/// An encrypted secret in the state. Only pacemakers can open it.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(transparent)]
pub struct Sealed(pub String);

/// The value of a setting.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Value {
    /// Visible to everyone who may see the application's settings.
    Plain(String),
    /// Visible only to the application.
    Secret(Sealed),
}

/// A registry from which the applications of a workspace pull images.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Registry {
    /// The host that is asked instead.
    pub mirror: Option<String>,
    /// The user name.
    pub username: Option<String>,
    /// A [`RegistryAccess`](common::application::image::RegistryAccess) as JSON, sealed under the name of its variable.
    pub access: Sealed,
}
