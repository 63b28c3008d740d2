//! Decides by a file's content and location whether it is served, and whether it may run as a page.

use std::fs::File;
use std::io::{self, Seek as _};
use std::path::{Path, PathBuf};

use common::application::public_files;
use common::assignment::AssignedInstance;
use common::routing_table::is_below;
use package::SensitiveContent;

use super::{Site, secret};

/// The option of `pm static` for each kept path.
pub(super) const KEPT_OPTION: &str = "--kept";
/// The option of `pm static` for each entry of `public_files`.
pub(super) const PUBLIC_OPTION: &str = "--public";

/// The directories with the code of WordPress. A site keeps them so that it can update itself.
const CODE_DIRECTORIES: [&str; 4] = ["wp-admin", "wp-content/plugins", "wp-content/themes", "wp-includes"];
/// The names of the directories whose kept scripts do not run. Other kept directories may have the site's own code.
const UPLOAD_DIRECTORIES: [&str; 2] = ["storage", "uploads"];

/// The options that tell the server of an instance which files are kept, and which are published on purpose.
pub fn exposure_arguments(assigned: &AssignedInstance) -> Vec<String> {
    let working_directory = Path::new(assigned.directory.as_deref().unwrap_or_default());
    let to_top: PathBuf = working_directory.iter().filter(|name| *name != ".").map(|_| "..").collect();

    let mut arguments = Vec::new();
    for kept in assigned.keep.iter().flat_map(|keep| &keep.paths).filter(|kept| !kept.is_in_image()) {
        arguments.extend([KEPT_OPTION.to_owned(), to_top.join(kept.path()).to_string_lossy().into_owned()]);
    }
    for path in &assigned.public_files {
        arguments.extend([PUBLIC_OPTION.to_owned(), path.clone()]);
    }
    arguments
}

/// How visitors get a file.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Exposure {
    /// It is treated as missing.
    Refused,
    /// It is served, but cannot run scripts.
    Upload,
    Public,
}

/// The settings of a site that decide how its files are exposed.
#[derive(Debug)]
pub(super) struct ExposureRules {
    /// The directory that is served.
    root: PathBuf,
    /// The kept paths and the directory of persistent data.
    kept: Vec<PathBuf>,
    public_files: Vec<String>,
    /// True for a site with PHP, whose databases are also recognized by name, because they may be encrypted.
    has_php: bool,
}

impl ExposureRules {
    pub(super) fn of(site: &Site) -> Self {
        Self {
            root: site.project.join(&site.document_root),
            kept: site.kept.iter().map(|path| site.project.join(path)).chain(site.data.clone()).collect(),
            public_files: site.public_files.clone(),
            has_php: site.php.is_some(),
        }
    }

    /// Reads the beginning of a file, so the result should be remembered until the file changes.
    pub(super) fn judge(&self, mut file: &File, relative: &str, size: u64) -> io::Result<Exposure> {
        if secret::is_manifest(file, size)? {
            return Ok(Exposure::Refused);
        }

        let url_path = format!("/{relative}");
        if !public_files::has_file(&self.public_files, &url_path) {
            file.rewind()?;
            let content = if self.has_php && secret::is_database(relative) {
                Some(SensitiveContent::Database)
            } else {
                SensitiveContent::recognize(relative, file)?
            };
            if let Some(content) = content {
                super::log(&format!(
                    "paasmaker: {relative:?} is not served, because it contains {content}; \
                     to publish it, add its URL's path to `{}`",
                    public_files::KEY
                ));
                return Ok(Exposure::Refused);
            }
        }

        Ok(if self.is_upload(relative)? { Exposure::Upload } else { Exposure::Public })
    }

    /// True for a PHP script that must not run, because a visitor may have uploaded it.
    pub(super) fn is_uploaded_script(&self, relative: &str) -> io::Result<bool> {
        let is_among_uploads = relative.split('/').any(|name| UPLOAD_DIRECTORIES.contains(&name));
        Ok(is_among_uploads && self.is_upload(relative)?)
    }

    fn is_upload(&self, relative: &str) -> io::Result<bool> {
        let is_code = self.has_php && CODE_DIRECTORIES.iter().any(|directory| is_below(relative, directory));
        let url_path = format!("/{relative}");
        // A page may run scripts if it or one of its directories is listed.
        let is_listed = self.public_files.iter().any(|public| is_below(&url_path, public.trim_end_matches('/')));
        Ok(!is_code && !is_listed && self.is_kept(relative)?)
    }

    /// Compares real paths, because frameworks link to their uploads from the public directory.
    fn is_kept(&self, relative: &str) -> io::Result<bool> {
        if self.kept.is_empty() {
            return Ok(false);
        }

        let file = self.root.join(relative).canonicalize()?;
        for path in &self.kept {
            match path.canonicalize() {
                Ok(path) if file.starts_with(&path) => return Ok(true),
                Err(error) if error.kind() != io::ErrorKind::NotFound => return Err(error),
                Ok(_) | Err(_) => {}
            }
        }
        Ok(false)
    }
}

#[cfg(test)]
mod tests {
    use std::fs;

    use super::*;

    #[test]
    fn site_that_keeps_its_code_runs_that_code_but_no_uploads() {
        let project = tempfile::tempdir().unwrap();
        let rules = ExposureRules::of(&Site {
            project: project.path().to_owned(),
            php: Some("php-fpm".into()),
            kept: vec!["wp-content".into()],
            public_files: vec!["/wp-content/uploads/own".to_owned()],
            ..Site::default()
        });

        for (name, is_upload, is_refused) in [
            ("uploads/form.php", false, false),
            ("wp-content/cron.php", true, false),
            ("wp-content/plugins/shop/uploads/form.php", false, false),
            ("wp-content/themes/plain/frame.html", false, false),
            ("wp-content/uploads/2027/photo.php", true, true),
            ("wp-content/uploads/own/thumbnail.php", false, false),
        ] {
            let path = project.path().join(name);
            fs::create_dir_all(path.parent().unwrap()).unwrap();
            fs::write(path, "").unwrap();

            assert_eq!(rules.is_upload(name).unwrap(), is_upload, "{name}");
            assert_eq!(rules.is_uploaded_script(name).unwrap(), is_refused, "{name}");
        }
    }
}
