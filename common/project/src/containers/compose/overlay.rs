//! Finds out whether a file such as `compose.prod.yml` only changes another file, as in `-f a.yml -f b.yml`.

use super::file::ComposeFile;
use super::scope::FILE_LIST;
use super::service::{Service, relative};
use super::{FILES, product_of};
use crate::draft::database::Database;
use crate::evidence::dockerfile::choice::{DEVELOPMENT, has_word};
use crate::source::Source;

/// Words in the names of services that are not the site, even if they have a port.
pub(super) const BACKGROUND_WORDS: &str = "beat celery cron flower migrate migrations scheduler sidekiq worker";
/// The files in which projects write down their command for Docker Compose.
const INSTRUCTION_FILES: [&str; 3] = ["README.md", "Makefile", "package.json"];

/// False for a compose file whose path says that it is for developers, or turned off.
pub(super) fn may_be_for_production(path: &str) -> bool {
    !has_word(path, DEVELOPMENT) && !has_word(path, "local off override")
}

/// The file merged with the files that it belongs to; none if it stands alone.
pub(super) fn merge(file: &ComposeFile, name: &str, source: &Source<'_>) -> Option<ComposeFile> {
    let path = file.paths.first()?;
    let listed = listed_files(file, source);
    if listed.contains(path) {
        return ComposeFile::read(listed, name, source).ok();
    }

    let base_path = base_of(file, source)?;
    let base = ComposeFile::read(vec![base_path.clone()], name, source).ok()?;
    if !is_incomplete(file, &base) && !is_named_after(path, &base_path, source) {
        return None;
    }
    ComposeFile::read(vec![base_path, path.clone()], name, source).ok()
}

/// True if a file only changes the workers of its base, which also has a site.
pub(super) fn changes_only_workers(file: &ComposeFile, name: &str, source: &Source<'_>) -> bool {
    let is_worker = |service: &Service| has_word(&service.name, BACKGROUND_WORDS) && !service.has_ports();
    if !file.services.iter().all(is_worker) {
        return false;
    }
    let Some(Ok(base)) = base_of(file, source).map(|path| ComposeFile::read(vec![path], name, source)) else {
        return false;
    };

    let is_in_base = |service: &Service| base.services.iter().any(|other| other.name == service.name);
    let is_site =
        |service: &Service| service.has_ports() && Database::plugin_of(product_of(&base.image(service))).is_none();
    file.services.iter().all(is_in_base) && base.services.iter().any(is_site)
}

/// The file with a usual name next to this file; none if it is already a part of it.
pub(super) fn base_of(file: &ComposeFile, source: &Source<'_>) -> Option<String> {
    let mut paths = FILES.iter().filter_map(|name| relative(&format!("{}/{name}", file.directory)));
    paths.find(|path| source.has(path)).filter(|path| !file.paths.contains(path))
}

/// The files in `COMPOSE_FILE`, without those for development.
fn listed_files(file: &ComposeFile, source: &Source<'_>) -> Vec<String> {
    let list = file.option(FILE_LIST, source).unwrap_or_default();
    let locate = |written: &str| {
        let paths = [relative(&format!("{}/{written}", file.directory)), relative(written)];
        paths.into_iter().flatten().find(|path| source.has(path))
    };
    list.split(':').filter_map(locate).filter(|path| may_be_for_production(path)).collect()
}

/// True if a file lacks something that only its base has: an image, a service that it waits for, or all ports.
fn is_incomplete(file: &ComposeFile, base: &ComposeFile) -> bool {
    let has = |file: &ComposeFile, wanted: &Service| file.services.iter().any(|service| service.name == wanted.name);
    let is_awaited = |other: &Service| file.services.iter().any(|service| service.condition_for(&other.name).is_some());

    let lacks_image =
        file.services.iter().any(|service| has(base, service) && !service.is_built() && file.image(service).is_empty());
    let lacks_dependency = base.services.iter().any(|service| !has(file, service) && is_awaited(service));
    let lacks_ports = base.services.iter().any(|service| has(file, service) && service.has_ports())
        && file.services.iter().all(|service| has(base, service) && !service.has_ports());

    lacks_image || lacks_dependency || lacks_ports
}

/// True if the file itself or the project's instructions have a command with `-f BASE` and then `-f PATH`.
fn is_named_after(path: &str, base_path: &str, source: &Source<'_>) -> bool {
    let has_command = |line: &str| {
        let words = Vec::from_iter(line.split([' ', '`', '"']).filter(|word| !word.is_empty()));
        let names = |word: &str, path: &str| word.rsplit('/').next() == path.rsplit('/').next();
        words.windows(4).any(
            |window| matches!(window, ["-f", first, "-f", second] if names(first, base_path) && names(second, path)),
        )
    };
    INSTRUCTION_FILES
        .into_iter()
        .chain([path])
        .filter_map(|file| source.text(file))
        .any(|text| text.lines().any(has_command))
}
