//! Which hostnames get the default redirect to HTTPS.
//!
//! A stored specification does not tell `https.redirect: false` from a missing key, so the manifest's text decides.
//! The stored routes do not contain the result, which keeps old logs replaying to the same state.

use std::collections::{BTreeMap, BTreeSet};

use common::application::InstanceTypeSpec;
use common::id::{InstanceTypeName, VersionNumber};
use common::manifest;
use common::routing_table::Route;
use pacemaker_core::records::applications::{Application, Version};

/// The hostnames among an application's routes for which its owner has not set `https.redirect`.
pub(super) fn default_hostnames(application: &Application, routes: &BTreeMap<String, Route>) -> Vec<String> {
    // A type can have thousands of hostnames, and its manifest is parsed only once.
    let mut has_choice: BTreeMap<(VersionNumber, &InstanceTypeName), bool> = BTreeMap::new();
    let mut hostnames = Vec::new();
    for (hostname, route) in routes.iter().filter(|(_, route)| route.rules.tcp.is_none()) {
        let is_chosen = versions_behind(application, route).any(|version| {
            *has_choice
                .entry((version.number, &route.instance_type))
                .or_insert_with(|| sets_redirect(version, &route.instance_type))
        });
        if !is_chosen && !route.https.redirect {
            hostnames.push(hostname.clone());
        }
    }
    hostnames
}

/// True if routers redirect the hostnames of a type even to a certificate that browsers do not trust.
pub(crate) fn redirects_with_any_certificate(
    application: &Application,
    version: &Version,
    instance_type: &InstanceTypeSpec,
) -> bool {
    let asks_for_password = !application.rules.access.passwords.is_empty();
    instance_type.https.redirect || (asks_for_password && !sets_redirect(version, &instance_type.name))
}

/// The versions that answer a route, or else the current version. Browsers remember a redirect, so a switch applies
/// the default only if both of its versions do.
fn versions_behind<'a>(application: &'a Application, route: &Route) -> impl Iterator<Item = &'a Version> {
    let mut numbers: BTreeSet<VersionNumber> = route.backends.iter().map(|backend| backend.version).collect();
    if numbers.is_empty() {
        numbers.extend(application.current);
        numbers.extend(application.switch.map(|switch| switch.to));
    }
    numbers.into_iter().filter_map(|number| application.versions.get(&number))
}

fn sets_redirect(version: &Version, instance_type: &InstanceTypeName) -> bool {
    manifest::sets_https_redirect(&version.manifest, &version.overrides, instance_type)
}
