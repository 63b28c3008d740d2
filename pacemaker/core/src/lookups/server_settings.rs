//! The settings that a release gives its managed servers.

use std::collections::BTreeMap;

use common::id::ServiceName;
use common::manifest::overrides::service_settings;
use common::manifest::service::settings::{EVICTION_POLICY, Engine, MAX_MEMORY, UNLIMITED, canonical_name};

use crate::records::applications::{Application, Version};

/// A valid setting of a release.
#[derive(Debug)]
pub struct CheckedSetting {
    /// The server's own name for it.
    pub name: &'static str,
    /// The value as a user wrote it.
    pub text: String,
    /// The value in the server's notation.
    pub value: String,
}

/// The settings of a service in a release. None if the release lacks the service. An override that was made for another
/// kind of service with this name is left out.
pub fn checked_settings(version: &Version, service: &ServiceName) -> Option<Vec<CheckedSetting>> {
    let spec = version.spec.services.iter().find(|spec| spec.name == *service)?;
    let engine = Engine::of(spec.plugin.as_str())?;

    let mut texts: BTreeMap<String, &str> =
        spec.settings.iter().map(|(name, text)| (canonical_name(name), text.as_str())).collect();
    texts.extend(service_settings(&version.overrides, service).into_iter().map(|(name, text)| (name.to_owned(), text)));

    let checked = texts.into_iter().filter_map(|(name, text)| {
        let (name, value) = engine.check(&name, text).ok()?;
        Some(CheckedSetting { name, text: text.to_owned(), value })
    });
    Some(checked.collect())
}

/// True for a Redis that may evict any of its keys. Without a memory limit it evicts nothing, and the policies
/// `volatile-*` keep all keys that do not expire.
///
/// The release decides, because a restore lifts the limit of the running server.
pub(crate) fn may_evict_any_key(application: &Application, service: &ServiceName) -> bool {
    let mut versions = application.current_version().into_iter().chain(application.versions.values().rev());
    let settings = versions.find_map(|version| checked_settings(version, service)).unwrap_or_default();

    let has_limit = settings.iter().any(|setting| setting.name == MAX_MEMORY && setting.value != UNLIMITED);
    let evicts_all_keys =
        settings.iter().any(|setting| setting.name == EVICTION_POLICY && setting.value.starts_with("allkeys-"));
    has_limit && evicts_all_keys
}
