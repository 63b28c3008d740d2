//! Reads which paths a Dockerfile copies, and reports what `.gitignore` keeps out of its build.

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};

use common::application::image::ImageSource;
use common::application::image::dockerfile::{QUOTES, parse, split_word, template, words};
use common::application::image::interpolation::interpolate;
use package::BuildContext;

/// The most paths that the notice names, so that it stays short.
const HIDDEN_LISTED: usize = 5;

/// The builder's own arguments. The architecture of the node is not known yet.
const PLATFORM_ARGUMENTS: [(&str, &str); 3] =
    [("TARGETOS", "linux"), ("TARGETARCH", "*"), ("TARGETPLATFORM", "linux/*")];

/// The context of an image that is built. The build reports a Dockerfile that cannot be read.
pub(crate) fn build_context(source: &Path, image: &ImageSource) -> Option<BuildContext> {
    let ImageSource::Dockerfile { context, file, arguments, .. } = image else {
        return None;
    };
    let bytes = fs::read(source.join(file)).ok()?;
    let patterns = copied_patterns(&common::text::decode_lossy(&bytes), arguments);
    Some(BuildContext::read(source, context, file, &patterns))
}

/// The sources of `COPY` and `ADD` in all stages. URLs and here-documents are among them, but match no file.
fn copied_patterns(dockerfile: &str, arguments: &BTreeMap<String, String>) -> Vec<String> {
    let mut variables = BTreeMap::from(PLATFORM_ARGUMENTS.map(|(name, value)| (name.to_owned(), value.to_owned())));
    let mut patterns = Vec::new();

    for instruction in parse(dockerfile) {
        let text = instruction.arguments.as_str();
        let (first, rest) = split_word(text);
        match instruction.name.as_str() {
            "ENV" if !first.contains('=') => {
                variables.insert(first.to_owned(), expand(rest, &variables));
            }
            "ARG" | "ENV" => {
                for word in words(text) {
                    let (name, default) = word.split_once('=').unzip();
                    let name = name.unwrap_or(word);
                    let value = match arguments.get(name) {
                        Some(given) if instruction.name == "ARG" => Some(given.clone()),
                        _ => default.map(|default| expand(default, &variables)),
                    };
                    if let Some(value) = value {
                        variables.insert(name.to_owned(), value);
                    }
                }
            }
            "COPY" | "ADD" if !instruction.flags.iter().any(|flag| flag.starts_with("--from=")) => {
                let mut paths: Vec<String> =
                    serde_json::from_str(text).unwrap_or_else(|_| words(text).map(str::to_owned).collect());
                // The last path is the destination.
                paths.pop();
                patterns.extend(paths.iter().map(|path| expand(path, &variables)));
            }
            _ => {}
        }
    }

    patterns
}

fn expand(word: &str, variables: &BTreeMap<String, String>) -> String {
    interpolate(&template(word, QUOTES), &|name| variables.get(name).cloned()).text
}

/// Names the `hidden` paths that `docker build` would get, except for Python's bytecode, which no build needs.
pub(crate) fn hidden_notice(hidden: &[PathBuf], contexts: &[BuildContext]) -> Option<String> {
    let mut paths = hidden
        .iter()
        .filter(|path| !path.ends_with("__pycache__") && path.extension() != Some("pyc".as_ref()))
        .filter(|path| contexts.iter().any(|context| context.contains(path)));
    let mut listed =
        paths.by_ref().take(HIDDEN_LISTED).map(|path| path.display().to_string()).collect::<Vec<_>>().join(", ");
    if paths.next().is_some() {
        listed.push_str(" and more");
    }

    (!listed.is_empty()).then(|| {
        format!(
            ".gitignore keeps {listed} out of the Dockerfile's build; \
             name a path in `COPY` if the build needs it, or else list it in .dockerignore"
        )
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    /// D8
    #[test]
    fn sources_of_copy_and_add_are_found() {
        let arguments = BTreeMap::from([("GIVEN".to_owned(), "out".to_owned())]);

        for (dockerfile, expected) in [
            ("copy --chown=1 a \"b\" /c\nADD d /", "a,b,d"),
            ("COPY [\"a b\", \"/c\"]", "a b"),
            ("COPY --from=build dist /", ""),
            ("RUN cat <<END\nCOPY .env /\nEND", ""),
            ("ARG A=*.jar\nFROM b\nARG A\nCOPY ${A} /", "*.jar"),
            ("ARG GIVEN=dist\nENV A $GIVEN/a\nCOPY $A /", "out/a"),
            ("ENV GIVEN=dist\nCOPY $GIVEN /", "dist"),
            ("ARG TARGETARCH\nCOPY app-$TARGETARCH /", "app-*"),
        ] {
            let patterns = copied_patterns(dockerfile, &arguments);
            assert_eq!(patterns.join(","), expected, "{dockerfile}");
        }
    }

    /// D8
    #[test]
    fn notice_names_only_what_docker_would_get() {
        let source = tempfile::tempdir().unwrap();
        fs::write(source.path().join(".dockerignore"), "logs").unwrap();
        let context = BuildContext::read(source.path(), ".", "Dockerfile", &[]);
        let hidden = [".env", "a.pyc", "a/__pycache__", "logs/today", "src/logs"].map(PathBuf::from);

        let notice = hidden_notice(&hidden, &[context]).unwrap();

        assert!(notice.contains("keeps .env, src/logs out"), "{notice}");
        assert_eq!(hidden_notice(&hidden, &[]), None);
    }
}
