//! Decides by a file's content and location whether it is served, and whether it may run as a page.

use std::ffi::OsStr;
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
const CODE_DIRECTORIES: [&str; 5] =
    ["wp-admin", "wp-content/mu-plugins", "wp-content/plugins", "wp-content/themes", "wp-includes"];
/// The names that mark a kept path as code. They do not count below that path, where a visitor may choose names.
const PLUGIN_DIRECTORIES: [&str; 7] = ["addons", "apps", "components", "extensions", "modules", "plugins", "themes"];
/// The names of the directories whose scripts do not run, even if they are kept together with code.
const UPLOAD_DIRECTORIES: [&str; 9] =
    ["attachments", "avatars", "data", "files", "images", "media", "storage", "upload", "uploads"];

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
    /// The kept paths that are meant for plugins.
    plugins: Vec<PathBuf>,
    public_files: Vec<String>,
    /// True for a site with PHP, whose databases are also recognized by name, because they may be encrypted.
    has_php: bool,
}

impl ExposureRules {
    pub(super) fn of(site: &Site) -> Self {
        Self {
            root: site.project.join(&site.document_root),
            kept: site.kept.iter().map(|path| site.project.join(path)).chain(site.data.clone()).collect(),
            plugins: site.kept.iter().filter(|path| is_for_plugins(path)).map(|path| site.project.join(path)).collect(),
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
        // A script at the top is only kept if the owner has named it, or keeps the whole site.
        let Some((directory, _)) = relative.rsplit_once('/') else {
            return Ok(false);
        };
        if !self.is_upload(relative)? {
            return Ok(false);
        }

        // Real paths count too, because the link to a directory of uploads may have any name.
        let script = self.root.join(relative).canonicalize()?;
        let Some(code) = self.kept_code_around(&script)? else {
            return Ok(true);
        };
        let is_for_uploads = |name: &OsStr| UPLOAD_DIRECTORIES.iter().any(|upload| name.eq_ignore_ascii_case(upload));
        let is_in_uploads = script.strip_prefix(code).is_ok_and(|inside| inside.iter().any(is_for_uploads));
        Ok(is_in_uploads || Path::new(directory).iter().any(is_for_uploads))
    }

    /// The real path of the kept code that contains a script: the script itself, plugins, or the whole site.
    fn kept_code_around(&self, script: &Path) -> io::Result<Option<PathBuf>> {
        if let Some(kept) = find_around(&self.kept, script)?
            && kept == script
        {
            return Ok(Some(kept));
        }
        if let Some(plugins) = find_around(&self.plugins, script)? {
            return Ok(Some(plugins));
        }

        let root = self.root.canonicalize()?;
        let is_site_kept = find_around(&self.kept, &root)?.is_some();
        Ok((is_site_kept && script.starts_with(&root)).then_some(root))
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
        Ok(find_around(&self.kept, &file)?.is_some())
    }
}

fn is_for_plugins(kept: &Path) -> bool {
    kept.iter().any(|name| PLUGIN_DIRECTORIES.iter().any(|plugins| name == *plugins))
}

/// The real path of the first of `paths` that is or contains `file`, which must be a real path too.
fn find_around(paths: &[PathBuf], file: &Path) -> io::Result<Option<PathBuf>> {
    for path in paths {
        match path.canonicalize() {
            Ok(path) if file.starts_with(&path) => return Ok(Some(path)),
            Err(error) if error.kind() != io::ErrorKind::NotFound => return Err(error),
            Ok(_) | Err(_) => {}
        }
    }
    Ok(None)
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
            ("wp-content/gallery/photo.php", true, true),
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

    #[test]
    fn kept_script_only_runs_if_its_kept_path_is_meant_for_code() {
        for (kept, name, is_refused) in [
            ("photos", "public/index.php", false),
            ("public/photos", "public/photos/a.php", true),
            ("public/photos", "public/photos/plugins/a.php", true),
            ("public/admin/login.php", "public/admin/login.php", false),
            ("public/lib/plugins", "public/lib/plugins/shop/pay.php", false),
            ("public/modules", "public/modules/shop/upload/a.php", true),
            ("public", "public/index.php", false),
            ("public", "public/admin/index.php", false),
            ("public", "public/sites/default/files/a.php", true),
        ] {
            let project = tempfile::tempdir().unwrap();
            let path = project.path().join(name);
            fs::create_dir_all(path.parent().unwrap()).unwrap();
            fs::write(path, "").unwrap();
            let rules = ExposureRules::of(&Site {
                project: project.path().to_owned(),
                document_root: "public".into(),
                php: Some("php-fpm".into()),
                kept: vec![kept.into()],
                ..Site::default()
            });

            let relative = name.strip_prefix("public/").unwrap();
            assert_eq!(rules.is_uploaded_script(relative).unwrap(), is_refused, "{kept}: {name}");
        }
    }
}
