//! Serves the `static` directories of an instance type, each below its own path.
//!
//! Visitors may have uploaded the files, so `_redirects` and `_headers` among them have no effect.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::io;
use std::path::Path;

use common::application::public_files::normalize;
use common::assignment::AssignedInstance;
use common::routing_table::is_below;
use http::{HeaderValue, Request, Response, StatusCode};

use super::body::ResponseBody;
use super::exposure::exposure_arguments;
use super::file::Root;
use super::response::{self, Files};
use super::visitor::Visitor;
use super::{Error, Site};

/// The option of `pm static` for each directory, as in `--mount /static=public/assets`.
pub(super) const OPTION: &str = "--mount";

/// The command that serves the `static` directories of an instance.
pub fn mount_arguments(pm: &Path, assigned: &AssignedInstance) -> Vec<String> {
    let start = [&*pm.to_string_lossy(), "static", "--root", "."].map(str::to_owned);
    let mounts = assigned
        .static_files
        .iter()
        .flat_map(|(prefix, directory)| [OPTION.to_owned(), format!("{prefix}={directory}")]);
    start.into_iter().chain(mounts).chain(exposure_arguments(assigned)).collect()
}

/// The directories, by the beginning of a URL's path.
pub(super) struct Mounts(BTreeMap<String, RefCell<Files>>);

impl Mounts {
    /// Opens the directories of a site, and creates the missing ones. None if the site has no mounts.
    pub(super) fn open(site: &Site) -> Result<Option<Self>, Error> {
        let mounts = site
            .mounts
            .iter()
            .map(|(prefix, root)| {
                let files =
                    open_mount(site, prefix, root).map_err(|source| Error::Root { root: root.clone(), source })?;
                Ok((prefix.clone(), RefCell::new(files)))
            })
            .collect::<Result<BTreeMap<_, _>, Error>>()?;
        Ok((!mounts.is_empty()).then_some(Self(mounts)))
    }

    pub(super) fn respond<Ignored>(
        &self,
        mut request: Request<Ignored>,
        client: std::net::IpAddr,
    ) -> Response<ResponseBody> {
        let mount = self.0.iter().rfind(|(prefix, _)| is_below(request.uri().path(), prefix));
        let subpath = mount.and_then(|(prefix, _)| request.uri().path().strip_prefix(prefix.as_str())?.parse().ok());
        let Some(((prefix, files), subpath)) = mount.zip(subpath) else {
            return response::text(StatusCode::NOT_FOUND, "not found");
        };

        *request.uri_mut() = subpath;
        let outer_prefix = response::forwarded_prefix(request.headers());
        if let Ok(full_prefix) = HeaderValue::try_from(format!("{outer_prefix}{prefix}")) {
            request.headers_mut().insert(response::FORWARDED_PREFIX, full_prefix);
        }
        response::respond(&mut files.borrow_mut(), &request, Visitor::of(&request, client))
    }
}

/// Opens one directory as a site of its own, so that its links cannot lead to the application's other files.
fn open_mount(site: &Site, prefix: &str, directory: &Path) -> io::Result<Files> {
    let project = site.project.canonicalize()?;
    let path = project.join(directory);
    std::fs::create_dir_all(&path)?;
    let mut mount = Site::of(path.canonicalize()?.as_os_str());

    mount.kept = site.kept.iter().map(|kept| project.join(kept)).collect();
    // Only the directory of a service has an absolute path.
    if directory.is_absolute() {
        mount.kept.push(path);
    }

    for public in &site.public_files {
        if is_below(prefix, public.trim_end_matches('/')) {
            mount.public_files.push("/".to_owned());
        } else if is_below(public, prefix) {
            mount.public_files.push(normalize(&public[prefix.len()..]));
        }
    }
    Ok(Files::without_rules(Root::open(&mount)?))
}
