//! Provides the locales that the variables of a process name, such as Heroku's `LANG=en_US.UTF-8`.
//!
//! If a locale is missing, the C library falls back to ASCII, and Ruby and Python then fail on other characters.

use std::collections::{BTreeMap, BTreeSet};
use std::fs::{self, Permissions};
use std::io;
use std::os::unix::fs::{MetadataExt as _, PermissionsExt as _};
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::LazyLock;

use common::pattern::pattern;
use parking_lot::Mutex;

/// The program that compiles a locale. It belongs to the C library, whose format it writes.
const COMPILER: &str = "/usr/bin/localedef";
/// The locale that every node has.
const FALLBACK: &str = "C.UTF-8";

/// The locales of the node itself.
static INSTALLED: LazyLock<BTreeSet<String>> = LazyLock::new(|| {
    let listed = Command::new("locale").arg("-a").output().map(|output| output.stdout).unwrap_or_default();
    String::from_utf8_lossy(&listed).lines().map(str::to_owned).collect()
});
/// Held while a locale is compiled, because all instances of a release need it at once.
static COMPILING: Mutex<()> = Mutex::new(());

/// A locale with UTF-8, or without a character set.
#[derive(Debug, PartialEq, Eq)]
struct Locale {
    /// The name of its definition, such as `en_US`.
    source: String,
    /// The name under which the C library looks for it, such as `en_US.utf8`.
    name: String,
}

impl Locale {
    fn parse(value: &str) -> Option<Self> {
        let found = pattern!(r"^([a-z]{2,3}_[A-Z]{2})(\.(?i:utf-?8))?(@[a-z]{1,16})?$").captures(value)?;
        let region = &found[1];
        let charset = if found.get(2).is_some() { ".utf8" } else { "" };
        let modifier = found.get(3).map_or("", |modifier| modifier.as_str());
        Some(Self { source: format!("{region}{modifier}"), name: format!("{region}{charset}{modifier}") })
    }

    fn compile(&self, directory: &Path) -> io::Result<()> {
        let _turn = COMPILING.lock();
        let target = directory.join(&self.name);
        if target.exists() {
            return Ok(());
        }

        let partial = directory.join("partial");
        host::remove_if_present(&partial)?;
        fs::create_dir_all(directory)?;
        let compiled =
            Command::new(COMPILER).args(["--no-archive", "-f", "UTF-8", "-i", &self.source]).arg(&partial).output()?;
        if !compiled.status.success() {
            return Err(io::Error::other(String::from_utf8_lossy(&compiled.stderr).trim().to_owned()));
        }

        // The users of applications read these files, whatever the agent's umask.
        for entry in walkdir::WalkDir::new(directory) {
            fs::set_permissions(entry?.path(), Permissions::from_mode(0o755))?;
        }
        fs::rename(partial, target)
    }
}

/// Compiles the locales that the variables name below `store`, unless the node has all of them. Returns the directory
/// for `LOCPATH`. A locale that cannot be compiled is replaced by `C.UTF-8`. Blocks.
pub(crate) fn provide(environment: &mut BTreeMap<String, String>, store: &Path) -> Option<PathBuf> {
    if environment.contains_key("LOCPATH") {
        return None;
    }
    let variables = environment.iter_mut().filter(|(name, _)| *name == "LANG" || name.starts_with("LC_"));
    let named: Vec<(Locale, &mut String)> =
        variables.filter_map(|(_, value)| Some((Locale::parse(value)?, value))).collect();
    if named.iter().all(|(locale, _)| INSTALLED.contains(&locale.name)) {
        return None;
    }

    // `LOCPATH` hides the node's own locales, so those are compiled too.
    let directory = store.join(fs::metadata(COMPILER).map_or(0, |compiler| compiler.mtime()).to_string());
    let mut has_compiled = false;
    for (locale, value) in named {
        match locale.compile(&directory) {
            Ok(()) => has_compiled = true,
            Err(error) => {
                tracing::warn!(locale = locale.name, %error, "could not compile a locale, so {FALLBACK} replaces it");
                FALLBACK.clone_into(value);
            }
        }
    }
    has_compiled.then_some(directory)
}

#[cfg(test)]
mod tests {
    use testing::{need, require};

    use super::*;

    /// G4
    #[test]
    fn named_locale_works_and_an_unknown_one_keeps_utf_8() {
        require(&[need::LOCALES]);
        let store = tempfile::tempdir().unwrap();
        let variables = [("LANG", "xx_YY.UTF-8"), ("LC_TIME", "fo_FO.UTF-8")];
        let mut environment = variables.map(|(name, value)| (name.to_owned(), value.to_owned())).into();

        let directory = provide(&mut environment, store.path()).unwrap();

        let mut locale = Command::new("/usr/bin/locale");
        let output =
            locale.args(["charmap", "mon"]).env_clear().envs(environment).env("LOCPATH", directory).output().unwrap();
        let text = String::from_utf8(output.stdout).unwrap();
        assert!(text.starts_with("UTF-8\njanuar;") && output.stderr.is_empty(), "{text}");
    }
}
