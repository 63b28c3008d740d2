//! The scripts that replace plugins of 2013.

use super::super::tree::Node;
use super::{Read, items, require, text};
use crate::launch::quoted;
use crate::manifest::service::DIRECTORIES;

/// Creates a virtual environment with the packages that a file lists.
pub(super) fn python_packages(parameters: &Node) -> Read<Vec<String>> {
    let file = parameters.get("requirements_name").map_or_else(|| Ok("requirements.txt".to_owned()), text)?;
    let directory = quoted(&text(require(parameters, "virtualenv_name")?)?);
    Ok(vec![format!("python3 -m venv {directory}"), format!("{directory}/bin/pip install -r {}", quoted(&file))])
}

/// Replaces directories with links to the files of a service. The package's own files are copied there once; later
/// changes are kept.
pub(super) fn persistent_directories(parameters: &Node, service: &str) -> Read<Vec<String>> {
    items(parameters, "directories")
        .map(|directory| {
            let directory = text(directory)?;
            let local_path = quoted(directory.trim_end_matches('/'));
            let store_path = quoted(&format!("{DIRECTORIES}/{service}/{directory}"));
            Ok(format!(
                "[ -L {local_path} ] || {{ mkdir -p {local_path} {store_path}; cp -an {local_path}/. {store_path}; \
                 rm -rf {local_path}; ln -s {store_path} {local_path}; }}"
            ))
        })
        .collect()
}
