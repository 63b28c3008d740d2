//! Records a server's state before `pm up`, so that `pm cluster uninstall` knows what `pm` has added.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use std::{fs, io};

use serde::{Deserialize, Serialize};

/// The file with the record. It stays with the settings for as long as the data does.
pub(super) const RECORD_FILE: &str = "/etc/paasmaker/changes.json";
/// The program of `pm up`.
pub(super) const PROGRAM_PATH: &str = "/usr/local/bin/pm";
/// The directory of the agent's settings.
pub(super) const SETTINGS_DIRECTORY: &str = "/etc/paasmaker";
/// The link that keeps Debian's own Redis from starting.
pub(super) const REDIS_MASK: &str = "/etc/systemd/system/redis-server.service";
/// The switches for forwarding, and the folders of the settings that change with them: for IPv4, and for IPv6.
pub(super) const FORWARDING_SWITCHES: [(&str, &str); 2] = [
    ("/proc/sys/net/ipv4/ip_forward", "/proc/sys/net/ipv4/"),
    ("/proc/sys/net/ipv6/conf/all/forwarding", "/proc/sys/net/ipv6/"),
];

/// The changes to a server.
#[derive(Debug, Serialize, Deserialize)]
pub(super) struct Changes {
    /// The paths that did not exist before `pm up`, and that `pm` may create without marking them as its own.
    pub(super) absent: BTreeSet<PathBuf>,
    /// The settings of the kernel that the heart may change, with their values.
    pub(super) kernel: BTreeMap<PathBuf, String>,
    /// The packages that `pm up` has installed.
    pub(super) packages: BTreeSet<String>,
}

impl Changes {
    /// The record; none on a server from an older `pm up`, or one that was set up by hand.
    pub(super) fn read() -> io::Result<Option<Self>> {
        match fs::read(RECORD_FILE) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
            text => Ok(Some(serde_json::from_slice(&text?)?)),
        }
    }

    /// Creates the record, unless the server already has a record or a service.
    pub(super) fn begin(has_service: bool) -> io::Result<()> {
        if has_service || Path::new(RECORD_FILE).exists() {
            return Ok(());
        }

        let interfaces = fs::read_dir("/proc/sys/net/ipv6/conf").into_iter().flatten().flatten();
        let settings = FORWARDING_SWITCHES
            .iter()
            .map(|(switch, _)| PathBuf::from(switch))
            // The kernel changes this setting together with `ip_forward`.
            .chain(["/proc/sys/net/ipv4/conf/all/accept_redirects".into()])
            .chain(interfaces.map(|interface| interface.path().join("accept_ra")));

        let changes = Self {
            absent: [PROGRAM_PATH, SETTINGS_DIRECTORY, REDIS_MASK]
                .map(PathBuf::from)
                .into_iter()
                .filter(|path| path.symlink_metadata().is_err())
                .collect(),
            kernel: settings.filter_map(|path| Some((path.clone(), fs::read_to_string(path).ok()?))).collect(),
            packages: BTreeSet::new(),
        };
        changes.save()
    }

    /// Adds packages to the record, if the record exists.
    pub(super) fn add_packages(packages: Vec<String>) -> io::Result<()> {
        let Some(mut changes) = Self::read()? else { return Ok(()) };
        changes.packages.extend(packages);
        changes.save()
    }

    fn save(&self) -> io::Result<()> {
        host::write_private(Path::new(RECORD_FILE), &serde_json::to_vec_pretty(self)?)
    }
}
