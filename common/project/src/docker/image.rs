//! A project whose `Dockerfile` is built with `buildah`.

use std::collections::BTreeMap;

use common::image::absolute_path;
use serde_json::json;

use super::super::draft::{Draft, Keys, Program};
use super::super::{Source, compose};
use super::FILE;
use super::file::{expand, read, variables};

/// The draft for the `Dockerfile` of a project, with the databases of its compose file.
pub(in super::super) fn draft(name: &str, source: &Source<'_>) -> Draft {
    let mut draft = Draft::new(name);
    let mut keys = Keys::from([("build", json!({}))]);
    let volumes = volumes(&source.text(FILE).unwrap_or_default(), None);
    if volumes.is_empty() {
        draft.notice(format!("{FILE} has no VOLUME, so the files that the application writes are lost at each deployment"));
    } else {
        keys.insert("volumes", volumes.into());
    }
    draft.serve(Program::Image(keys), FILE);
    compose::add_databases(source, &mut draft);
    draft
}

/// True if the project's `Dockerfile` names a volume.
pub(in super::super) fn has_volumes(source: &Source<'_>) -> bool {
    !volumes(&source.text(FILE).unwrap_or_default(), None).is_empty()
}

/// The volumes of a stage of a `Dockerfile`, by default the last, including those of the stages that it starts from.
pub(in super::super) fn volumes(text: &str, target: Option<&str>) -> Vec<String> {
    let (mut known, mut stages) = (BTreeMap::new(), BTreeMap::<String, Vec<String>>::new());
    let mut stage = String::new();
    for instruction in read(text) {
        let rest = expand(&instruction.rest, &known);
        match instruction.name.as_str() {
            "ARG" | "ENV" => known.extend(variables(&rest)),
            "FROM" if target.is_some_and(|target| target.eq_ignore_ascii_case(&stage)) => break,
            "FROM" => {
                let rest = rest.to_ascii_lowercase();
                let mut words = rest
                    .split_whitespace()
                    .filter(|word| !word.starts_with("--"));
                let inherited = words.next().and_then(|base| stages.get(base)).cloned();
                words.nth(1).unwrap_or_default().clone_into(&mut stage);
                stages.insert(stage.clone(), inherited.unwrap_or_default());
            }
            "VOLUME" => {
                let paths = rest
                    .split([' ', '\t', ',', '[', ']', '"', '\''])
                    .filter_map(absolute_path);
                stages
                    .entry(stage.clone())
                    .or_default()
                    .extend(paths.filter(|path| !common::image::is_disposable(path)));
            }
            _ => {}
        }
    }
    let mut paths = stages.remove(&stage).unwrap_or_default();
    paths.sort();
    paths.dedup();
    paths
}
