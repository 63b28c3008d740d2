//! Names the extensions of PostgreSQL that a project's packages need.

use common::manifest::service::POSTGRES;

use super::{Storage, Survey};
use crate::draft::Draft;

/// Each extension, with the packages that only work with it.
const EXTENSIONS: [(&str, &str); 2] = [("postgis", "activerecord-postgis-adapter|geoalchemy2"), ("vector", "pgvector")];

/// Warns before the first deployment, which creates the database.
pub(super) fn name(survey: &Survey<'_>, storage: Storage, draft: &mut Draft) {
    if storage != Storage::Service(POSTGRES) || survey.existing.services.contains_key(POSTGRES) {
        return;
    }

    for (extension, packages) in EXTENSIONS {
        if let Some(package) = survey.packages.get(packages) {
            draft.warn(format!(
                "{}: the database needs the extension `{extension}`: run `pm init`, and list it under `extensions` of \
                 the service",
                package.file
            ));
        }
    }
}
