//! The cache that an application's builds on this node share: downloaded packages and compiled parts. Losing it only
//! costs time.

pub(crate) mod budget;

use std::collections::BTreeMap;
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};
use std::time::{Duration, SystemTime};
use std::{fs, io};

use common::toolchain::tools::NODE_HEADERS;

use crate::machine::disk_usage::entries;
use crate::machine::removal::move_aside;
use crate::sandbox::{Mount, chown_all};

/// Where `prepare` commands see the cache.
pub(super) const SANDBOX_PATH: &str = "/cache";
/// The beginning of `prepare` scripts. It defines the commands that use the cache, such as `cached`, and puts the
/// downloads of package managers and the headers of Node.js into the cache.
pub(super) const COMMAND: &str = concat!(
    include_str!("cached.sh"),
    include_str!("spares.sh"),
    include_str!("downloads.sh"),
    include_str!("headers.sh")
);
/// The end of `prepare` scripts, which keeps their exit status. With a trap instead, bash would add a line to the log
/// when a build is canceled.
pub(super) const LAST_COMMAND: &str = r#"pm__status=$?; pm__remove_downloads; exit "$pm__status""#;
/// The directory with the spares. Their listings are valid only for the files themselves, so a copy leaves them out.
pub(super) const SPARES: &str = "spare";
/// The directory with a layer of Debian packages and its key. It is valid only for one user, so a copy leaves it out.
pub(super) const APT_ENTRY: &str = "apt-layer";
/// The directory with the results of `cached --observed`. They can contain secrets, so a copy leaves them out.
const OBSERVED: &str = "observed";
/// The directory with the scripts that Node.js has compiled, such as pnpm's. Generated scripts can contain secrets, so a
/// copy leaves them out.
const COMPILED_SCRIPTS: &str = "node-compiled";
/// The directory in which another cache is copied.
const PARTIAL_COPY: &str = "copy.partial";
/// The time for which a `git push` may need its objects. It waits for the build, the release commands and the start.
const PUSH_MAX_DURATION: Duration = Duration::from_hours(3);
/// The variables and directories of tools that ignore `XDG_CACHE_HOME`.
const TOOL_CACHES: [(&str, &str); 4] = [
    ("npm_config_cache", "npm"),
    ("BUN_INSTALL_CACHE_DIR", "bun"),
    ("BUNDLE_USER_CACHE", "bundle"),
    ("GOMODCACHE", "go-modules"),
];
/// Turns off progress bars and update notices, but not the log of what tools do.
const QUIET_ENV: [(&str, &str); 4] = [
    ("PIP_PROGRESS_BAR", "off"),
    ("PIP_DISABLE_PIP_VERSION_CHECK", "1"),
    ("npm_config_update_notifier", "false"),
    ("npm_config_fund", "false"),
];
/// The headers for native modules, unless the runtime has chosen a Node.js with its own headers. If there are none, npm
/// downloads them.
const NODE_HEADER_FILE: &str = "/usr/include/node/node.h";

/// The cache of an application.
#[derive(Clone, Debug)]
pub(crate) struct Cache(pub(crate) PathBuf);

impl Cache {
    /// Creates the cache if it does not exist.
    pub(crate) fn create(&self, user: Option<u32>) -> io::Result<()> {
        fs::create_dir_all(&self.0)?;
        let owner = fs::metadata(&self.0)?.uid();
        match user {
            Some(user) if user != owner => chown_all(&self.0, Some(user)),
            _ => Ok(()),
        }
    }

    /// Fills an empty cache with a copy of another, which shares no file with it. No build may be using the original.
    pub(crate) fn begin_with(&self, original: &Self) -> io::Result<()> {
        if entries(&self.0).next().is_some() || !original.0.is_dir() {
            return Ok(());
        }
        original.mark_used();

        // The copy appears when it is complete, so that no entry lacks files.
        let partial = self.0.join(PARTIAL_COPY);
        fs::create_dir_all(&partial)?;
        let not_copied = [SPARES, APT_ENTRY, OBSERVED, COMPILED_SCRIPTS];
        for (name, path) in entries(&original.0).filter(|(name, _)| !not_copied.contains(&name.as_str())) {
            if path.symlink_metadata()?.is_dir() {
                package::copy_tree(&path, &partial.join(name), SystemTime::now(), None)?;
            }
        }
        for (name, path) in Vec::from_iter(entries(&partial)) {
            fs::rename(path, self.0.join(name))?;
        }
        fs::remove_dir(partial)?;

        // The next `create` gives everything to the application's user.
        host::set_owner(&self.0, Some(rustix::process::geteuid().as_raw()))
    }

    /// The mount for a sandbox.
    pub(crate) fn mounts(&self) -> Mount {
        Mount::write(&self.0, SANDBOX_PATH)
    }

    /// Sets the variables that make common tools use the cache, unless the application sets them.
    pub(crate) fn set_variables(&self, environment: &mut BTreeMap<String, String>, has_sandbox: bool) {
        let cache_dir = if has_sandbox { Path::new(SANDBOX_PATH) } else { &self.0 };
        // Node.js finds a compiled script by its path, which only a sandbox keeps from build to build.
        let compiled = has_sandbox.then_some(("NODE_COMPILE_CACHE", COMPILED_SCRIPTS));
        for (name, directory) in [("XDG_CACHE_HOME", "")].into_iter().chain(TOOL_CACHES).chain(compiled) {
            let path = cache_dir.join(directory).to_string_lossy().into_owned();
            environment.entry(name.to_owned()).or_insert(path);
        }

        let headers = Path::new(NODE_HEADER_FILE).exists().then_some((NODE_HEADERS, "/usr"));
        for (name, value) in QUIET_ENV.into_iter().chain(headers) {
            environment.entry(name.to_owned()).or_insert_with(|| value.to_owned());
        }
    }

    /// Records that the cache is being used, so that the [`budget`] measures it again, and deletes it last.
    pub(crate) fn mark_used(&self) {
        if let Err(error) = fs::File::open(&self.0).and_then(|directory| directory.set_modified(SystemTime::now())) {
            tracing::warn!(path = %self.0.display(), %error, "could not record the use of a build cache");
        }
    }

    /// Removes what builds have cached. The objects of `git push` stay, because a push may be waiting for this build.
    pub(crate) fn clear(&self) -> io::Result<()> {
        self.remove_except(&["push"])
    }

    /// Removes everything, including the objects of `git push`, unless a push may still be waiting for its deployment.
    pub(crate) fn clear_with_old_pushes(&self) -> io::Result<()> {
        let last_push = fs::metadata(self.0.join("push/objects")).and_then(|metadata| metadata.modified());
        let may_be_waiting = last_push.is_ok_and(|time| time.elapsed().is_ok_and(|age| age < PUSH_MAX_DURATION));
        if may_be_waiting { self.clear() } else { self.remove_except(&[]) }
    }

    /// Everything is moved away first, so that a build that starts meanwhile finds no half-deleted directory.
    fn remove_except(&self, kept_names: &[&str]) -> io::Result<()> {
        let mut trash = Vec::new();
        for (name, path) in Vec::from_iter(entries(&self.0)) {
            if !kept_names.contains(&name.as_str()) {
                trash.extend(move_aside(&path)?);
            }
        }
        trash.iter().try_for_each(|path| host::remove_if_present(path))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn node_gyp_finds_the_headers_of_node_and_libuv_in_its_cache() {
        let prefix = tempfile::tempdir().unwrap();
        let cache = tempfile::tempdir().unwrap();
        let version = b"#define NODE_MAJOR_VERSION 24\n#define NODE_MINOR_VERSION 1\n#define NODE_PATCH_VERSION 0\n";
        for name in ["node/node_version.h", "uv.h", "sqlite3.h"] {
            host::write_private(&prefix.path().join("include").join(name), version).unwrap();
        }

        for _ in 0..2 {
            let status = std::process::Command::new("bash")
                .args(["-euc", COMMAND])
                .env(NODE_HEADERS, prefix.path())
                .env("XDG_CACHE_HOME", cache.path())
                .status();
            assert!(status.unwrap().success());
        }

        let has = |path| cache.path().join("node-gyp/24.1.0").join(path).exists();
        assert!(has("include/node/node_version.h") && has("deps/uv/include/uv.h"));
        assert!(!has("deps/uv/include/sqlite3.h"));
    }

    #[test]
    fn preview_begins_with_a_copy_of_its_templates_cache_and_cannot_change_it() {
        let temp_dir = tempfile::tempdir().unwrap();
        let [template, preview] = ["1", "2"].map(|name| Cache(temp_dir.path().join(name)));
        host::write_private(&template.0.join("pip/wheel"), b"main").unwrap();
        host::write_private(&template.0.join("spare/listing"), b"inodes").unwrap();
        host::write_private(&template.0.join("observed/result"), b"secret").unwrap();
        host::write_private(&template.0.join(COMPILED_SCRIPTS).join("script"), b"secret").unwrap();

        preview.begin_with(&template).unwrap();
        assert_eq!(fs::read(preview.0.join("pip/wheel")).unwrap(), b"main");
        fs::write(preview.0.join("pip/wheel"), "branch").unwrap();
        preview.begin_with(&template).unwrap();

        assert_eq!(Vec::from_iter(entries(&preview.0).map(|(name, _)| name)), ["pip"]);
        assert_eq!(fs::read(preview.0.join("pip/wheel")).unwrap(), b"branch");
        assert_eq!(fs::read(template.0.join("pip/wheel")).unwrap(), b"main");
    }

    #[test]
    fn objects_of_a_push_are_removed_only_once_it_has_ended() {
        let temp_dir = tempfile::tempdir().unwrap();
        let cache = Cache(temp_dir.path().to_owned());
        let objects = cache.0.join("push/objects");
        fs::create_dir_all(&objects).unwrap();

        cache.clear_with_old_pushes().unwrap();
        assert!(objects.exists());

        fs::File::open(&objects).unwrap().set_modified(SystemTime::UNIX_EPOCH).unwrap();
        cache.clear_with_old_pushes().unwrap();
        assert!(!objects.exists());
    }

    #[test]
    fn cache_variables_are_set_unless_the_application_overrides_them() {
        let temp_dir = tempfile::tempdir().unwrap();
        let cache = Cache(temp_dir.path().join("cache/5"));
        cache.create(None).unwrap();
        fs::write(cache.0.join("wheel"), "kept").unwrap();
        cache.create(None).unwrap();
        assert!(cache.0.join("wheel").exists());

        let mut environment = BTreeMap::from([("GOMODCACHE".to_owned(), "/app/mod".to_owned())]);
        cache.set_variables(&mut environment, true);

        assert_eq!(environment["XDG_CACHE_HOME"], "/cache/");
        assert_eq!(environment["npm_config_cache"], "/cache/npm");
        assert_eq!(environment["NODE_COMPILE_CACHE"], "/cache/node-compiled");
        assert_eq!(environment["GOMODCACHE"], "/app/mod");
    }
}
