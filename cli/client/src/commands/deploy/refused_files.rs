//! Names the files of a package that its sites refuse to serve, because they have secrets or data.

use std::collections::BTreeMap;
use std::fs::File;
use std::io::ErrorKind;
use std::path::{Path, PathBuf};

use common::application::{InstanceTypeSpec, Program, public_files};
use package::{Contents, PackError, SensitiveContent};

/// The most files that are named, because many PHP programs come with dozens of SQL files. The site's log names each
/// file that a visitor requests.
const LISTED_MAX: usize = 3;

/// The notices about the refused files of these types. `source` is the directory of the `contents`. Blocks.
pub(super) fn notices(
    contents: &Contents,
    source: &Path,
    types: &[InstanceTypeSpec],
) -> Result<Vec<String>, PackError> {
    let mut refused = BTreeMap::new();
    for spec in types {
        for (prefix, directory) in served_directories(spec) {
            for file in contents.files_below(&directory) {
                let url_path = format!("{prefix}/{}", file.display());
                let is_hidden = url_path.replace("/.well-known/", "/").contains("/.");
                if is_hidden || public_files::has_file(&spec.public_files, &url_path) {
                    continue;
                }

                let path = source.join(&directory).join(file);
                match File::open(&path).and_then(|opened| SensitiveContent::recognize(&url_path, opened)) {
                    Ok(Some(content)) => {
                        refused.insert(url_path, content);
                    }
                    // Packing reports a file that has disappeared.
                    Err(source) if source.kind() != ErrorKind::NotFound => {
                        return Err(PackError::Read { path, source });
                    }
                    Ok(None) | Err(_) => {}
                }
            }
        }
    }

    // A user's own dump is usually near the root, and the files of a program are further down.
    let mut refused = Vec::from_iter(refused);
    refused.sort_by_key(|(path, _)| path.matches('/').count());

    let describe = |(path, content): &(String, SensitiveContent)| {
        format!("{path} is not served, because it contains {content}; to publish it, add it to `{}`", public_files::KEY)
    };
    let mut notices: Vec<String> = refused.iter().take(LISTED_MAX).map(describe).collect();
    if refused.len() > LISTED_MAX {
        notices.push(format!("more files with secrets or data are not served: {} in total", refused.len()));
    }
    Ok(notices)
}

/// The directories of the package that a type serves, each with the beginning of its URLs' paths.
fn served_directories(spec: &InstanceTypeSpec) -> Vec<(&str, PathBuf)> {
    if let Some(files) = &spec.static_files {
        return files.directories.iter().map(|(prefix, directory)| (prefix.as_str(), directory.into())).collect();
    }

    let Program::Static { document_root } = &spec.runtime.program else {
        return Vec::new();
    };
    vec![("", Path::new(spec.directory.as_deref().unwrap_or_default()).join(document_root))]
}

#[cfg(test)]
mod tests {
    use std::fs;

    use super::*;

    #[test]
    fn only_served_files_that_are_not_listed_are_named() {
        let source = tempfile::tempdir().unwrap();
        fs::create_dir_all(source.path().join("site/old")).unwrap();
        for name in ["outside.db", "site/old/shop.db", "site/sample.db", "site/.hidden.db"] {
            fs::write(source.path().join(name), "SQLite format 3\0").unwrap();
        }
        let runtime = common::application::RuntimeSpec {
            plugin: common::id::PluginName::parse(common::manifest::runtime::STATIC).unwrap(),
            version: "1".to_owned(),
            program: Program::Static { document_root: "./site".to_owned() },
            tools: Vec::new(),
        };
        let web: InstanceTypeSpec = serde_json::from_value(serde_json::json!({
            "name": "web",
            "quantity": 1,
            "runtime": runtime,
            "public_files": ["/sample.db"],
            "start_timeout": common::time::Span::seconds(1),
            "standalone_wait": common::time::Span::seconds(1),
        }))
        .unwrap();
        let contents = Contents::from_source(source.path()).unwrap();

        let notices = notices(&contents, source.path(), &[web]).unwrap();

        assert_eq!(notices.len(), 1, "{notices:?}");
        assert!(notices[0].starts_with("/old/shop.db is not served, because it contains an SQLite"), "{notices:?}");
    }
}
