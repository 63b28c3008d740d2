//! Looks up the specifications of an application's crons.

use common::application::{CronKey, CronSpec};

use crate::records::applications::{Application, Version};

/// The definition of a cron while a version is current: the added cron, or else the cron of the manifest.
pub fn cron_spec<'a>(application: &'a Application, version: &'a Version, cron: &CronKey) -> Option<&'a CronSpec> {
    let declared = &version.instance_type(&cron.instance_type)?.crons;
    application.added_crons.get(cron).or_else(|| declared.iter().find(|spec| spec.name == cron.name))
}

/// The crons that run while a version is current.
pub fn cron_specs<'a>(
    application: &'a Application,
    version: &'a Version,
) -> impl Iterator<Item = (CronKey, &'a CronSpec)> {
    let declared = version.types().flat_map(|instance_type| {
        instance_type.crons.iter().map(|spec| {
            let key = CronKey { instance_type: instance_type.name.clone(), name: spec.name.clone() };
            (key, spec)
        })
    });
    let added = application.added_crons.iter().filter(|(key, _)| version.instance_type(&key.instance_type).is_some());

    declared
        .filter(|(key, _)| !application.added_crons.contains_key(key))
        .chain(added.map(|(key, spec)| (key.clone(), spec)))
}
