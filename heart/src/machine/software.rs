//! Installs the packages of [`common::software`] with apt or dnf. All functions block.

use std::io;

use common::software::Software;
use nix::unistd::geteuid;

use super::tools::{find_tool, run_tool};

/// Prints something if one of the markers in `$0` exists.
const FIND_MARKERS: &str =
    r#"for one in $0; do case $one in /*) ls -d "$one";; *) command -v "$one";; esac; done; true"#;

/// The packages that this machine lacks for the software with these names.
///
/// # Errors
/// If a name is unknown.
pub fn missing_packages(names: &[String]) -> io::Result<Vec<String>> {
    let uses_dnf = manager() == Some("dnf");
    let mut packages = Vec::new();
    for name in names {
        for part in Software::find(name).map_err(io::Error::other)?.parts {
            if run_tool("sh", &["-c", FIND_MARKERS, part.markers], "")?.is_empty() {
                let part_packages = if uses_dnf { part.dnf } else { part.apt };
                packages.extend(part_packages.split(' ').map(str::to_owned));
            }
        }
    }
    Ok(packages)
}

/// Installs the missing packages, and returns them.
///
/// # Errors
/// Names the packages that are still missing, and the reason.
pub fn install(names: &[String]) -> io::Result<Vec<String>> {
    let packages = missing_packages(names)?;
    if packages.is_empty() {
        return Ok(packages);
    }

    let failed = |packages: &[String], reason: &str| {
        io::Error::other(format!("could not install {}: {reason}", packages.join(" ")))
    };
    if !geteuid().is_root() {
        return Err(failed(&packages, "the agent is not root, so install them by hand"));
    }
    let Some(manager) = manager() else {
        return Err(failed(&packages, "the machine has neither apt nor dnf, so install them by hand"));
    };

    let mut arguments = vec!["-c", include_str!("software.sh"), manager];
    arguments.extend(packages.iter().map(String::as_str));
    run_tool("sh", &arguments, "").map_err(|error| failed(&packages, error.to_string().trim_start_matches("sh: ")))?;

    match missing_packages(names)?.as_slice() {
        [] => Ok(packages),
        still_missing => Err(failed(still_missing, "its repositories lack them; on RHEL, enable EPEL and CRB")),
    }
}

/// The program of the system's package manager.
pub(super) fn manager() -> Option<&'static str> {
    ["apt-get", "dnf"].into_iter().find(|name| find_tool(name).is_some())
}
