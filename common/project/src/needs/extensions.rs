//! Adds the extensions of PostgreSQL that a project's packages or migrations need.

use std::collections::BTreeMap;

use common::manifest::service::POSTGRES;
use common::pattern::pattern;

use super::{Storage, Survey};
use crate::draft::Draft;
use crate::draft::database::{RequiredExtension, require_extension};
use crate::evidence::code::File;
use crate::languages::members::is_aside;
use crate::source::Source;

/// Each extension, with the packages that only work with it.
const EXTENSIONS: [(&str, &str); 2] = [("postgis", "activerecord-postgis-adapter|geoalchemy2"), ("vector", "pgvector")];

/// The allowed extensions that only a superuser can create. A migration creates the other extensions itself.
const PRIVILEGED_EXTENSIONS: [&str; 9] = [
    "autoinc",
    "bloom",
    "earthdistance",
    "insert_username",
    "moddatetime",
    "pgrouting",
    "postgis",
    "postgis_raster",
    "vector",
];
/// The most migrations that are read. Old applications have about a thousand.
const MIGRATIONS_MAX: usize = 2000;

/// Adds them to the project's main database.
pub(super) fn add(survey: &Survey<'_>, storage: Storage, draft: &mut Draft) {
    if storage != Storage::Service(POSTGRES) {
        return;
    }

    let planned = draft.databases.iter().find(|database| database.plugin == POSTGRES).map(|database| &database.name);
    let Some(service) = survey.existing.services.get(POSTGRES).or(planned).cloned() else { return };

    let mut places = in_migrations(survey.source);
    for (name, packages) in EXTENSIONS {
        if let Some(package) = survey.packages.get(packages) {
            places.insert(name, package.file.clone());
        }
    }

    for (name, place) in places {
        let extension = RequiredExtension { name, service: &service, place: &place };
        require_extension(&extension, survey.existing, draft);
    }
}

/// The privileged extensions that migrations create, each with its first place.
fn in_migrations(source: &Source<'_>) -> BTreeMap<&'static str, String> {
    let names = pattern!(
        r"(^|/)(migrations?|migrate|alembic)/.*\.(py|sql|rb|php|[cm]?[jt]s)$|^db/(schema\.rb|structure\.sql)$"
    );
    let creations = pattern!(concat!(
        r"(?:(?i:create extension (?:if not exists )?)|CreateExtension\((?:name=)?|enable_extension[ (])",
        r#"[\\'":]*(\w+)|\b(Bloom|Vector)Extension\("#,
    ));

    let mut places = BTreeMap::new();
    for path in source.find(|path| names.is_match(path) && !is_aside(path)).take(MIGRATIONS_MAX) {
        let Some(text) = source.text(path) else { continue };
        let file = File::new(path, &text);
        for creation in file.matches(creations).filter(|creation| !creation.line().trim_start().starts_with("--")) {
            let created = [creation.group(1), creation.group(2)].concat();
            if let Some(name) = PRIVILEGED_EXTENSIONS.into_iter().find(|name| name.eq_ignore_ascii_case(&created)) {
                places.entry(name).or_insert_with(|| creation.place());
            }
        }
    }
    places
}
