//! Adds the extensions of PostgreSQL that a project's packages need.

use common::manifest::service::POSTGRES;

use super::{Storage, Survey};
use crate::draft::Draft;
use crate::draft::database::{RequiredExtension, require_extension};

/// Each extension, with the packages that only work with it.
const EXTENSIONS: [(&str, &str); 2] = [("postgis", "activerecord-postgis-adapter|geoalchemy2"), ("vector", "pgvector")];

/// Adds them to the project's main database.
pub(super) fn add(survey: &Survey<'_>, storage: Storage, draft: &mut Draft) {
    if storage != Storage::Service(POSTGRES) {
        return;
    }

    let planned = draft.databases.iter().find(|database| database.plugin == POSTGRES).map(|database| &database.name);
    let Some(service) = survey.existing.services.get(POSTGRES).or(planned).cloned() else { return };

    for (name, packages) in EXTENSIONS {
        if let Some(package) = survey.packages.get(packages) {
            let extension = RequiredExtension { name, service: &service, place: &package.file };
            require_extension(&extension, survey.existing, draft);
        }
    }
}
