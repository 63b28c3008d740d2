//! Reads a compose file together with the files that it includes or extends.

use std::collections::BTreeMap;
use std::rc::Rc;

use common::manifest::tree::{Entry, MergeTag, Node};
use common::manifest::{Fault, parse_foreign};

use super::scope::{ENV_FILE, FILE_LIST, Scope, read_file};
use super::service::{Layer, Service, relative};
use crate::source::{DetectionError, Source};

/// The most files to read, counting repetitions. Real projects have a dozen; this ends cycles.
const READS_MAX: usize = 200;

/// The longest chain of `extends`.
const LAYERS_MAX: usize = 16;

/// The most faults to report. Further faults usually have the same cause.
const FAULTS_MAX: usize = 10;

/// The services of a project, and the top levels of their files.
#[derive(Debug, Default)]
pub(super) struct Document {
    pub(super) services: Vec<Service>,
    roots: Vec<Layer>,
    /// The parsed files, by their paths.
    files: BTreeMap<String, Rc<Node>>,
    read_count: usize,
    /// True if a part that cannot be read is left out. Otherwise, it ends the reading.
    is_tolerant: bool,
    /// The reasons why parts were left out.
    pub(super) faults: Vec<DetectionError>,
}

impl Document {
    /// Reads a project. The `.env` files of included projects add to `scope`.
    pub(super) fn read(file: &str, source: &Source<'_>, scope: &mut Scope) -> Result<Self, DetectionError> {
        let mut document = Self::default();
        let listed = scope
            .value(FILE_LIST)
            .or_else(|| source.existing.variables.get(FILE_LIST).cloned())
            .filter(|files| !files.is_empty());
        let paths =
            listed.as_deref().unwrap_or(file).split(':').map(|path| relative(path).unwrap_or_else(|| path.to_owned()));
        let project = Project { directory: ".".to_owned(), paths: paths.collect(), cause: ENV_FILE.to_owned() };
        document.add(&project, source, scope)?;
        Ok(document)
    }

    /// Reads files for a plan, which can do without a broken `include` or `extends`. The `.env` files of included
    /// projects may be private, so their values are not returned.
    pub(super) fn read_tolerantly(
        paths: &[String],
        directory: &str,
        source: &Source<'_>,
    ) -> Result<Self, DetectionError> {
        let mut document = Self { is_tolerant: true, ..Self::default() };
        let project = Project { directory: directory.to_owned(), paths: paths.to_vec(), cause: ENV_FILE.to_owned() };
        document.add(&project, source, &mut Scope::without_files(""))?;
        Ok(document)
    }

    /// Records a fault if the reading can continue, and returns it otherwise.
    fn tolerate(&mut self, fault: DetectionError) -> Result<(), DetectionError> {
        if !self.is_tolerant || self.read_count > READS_MAX {
            return Err(fault);
        }
        if self.faults.len() < FAULTS_MAX {
            self.faults.push(fault);
        }
        Ok(())
    }

    /// The definition of a named volume, config or secret.
    pub(super) fn resource(&self, kind: &str, name: &str) -> Option<(&Layer, &Node)> {
        self.roots.iter().rev().find_map(|root| Some((root, root.node.get(kind)?.get(name)?)))
    }

    /// Adds the files of one project. Later files change the services of earlier files.
    fn add(&mut self, project: &Project, source: &Source<'_>, scope: &mut Scope) -> Result<(), DetectionError> {
        for path in &project.paths {
            self.read_count = self.read_count.saturating_add(1);
            if self.read_count > READS_MAX {
                return Err(DetectionError(format!(
                    "{}: more than {READS_MAX} files are included: check whether they include each other",
                    project.cause
                )));
            }

            let root = Layer {
                node: self.parse(path, &project.cause, source)?,
                file: path.clone(),
                directory: project.directory.clone(),
            };
            for node in root.node.one_or_more("include") {
                let included = Project::read_include(node, &root, source, scope);
                if let Err(fault) = included.and_then(|included| self.add(&included, source, scope)) {
                    self.tolerate(fault)?;
                }
            }

            for entry in services_of(&root.node) {
                let is_extension = entry.key.starts_with("x-") && root.node.get("services").is_none();
                let is_include = entry.key == "include" && entry.value.entries().is_empty();
                if is_extension || is_include {
                    continue;
                }

                let own_layer = root.with(&entry.value);
                if entry.value.merge_tag.is_some() {
                    self.services.retain(|service| service.name != entry.key);
                }
                if entry.value.merge_tag == Some(MergeTag::Reset) {
                    continue;
                }

                let layers = match self.resolve_layers(own_layer.clone(), source, scope) {
                    Ok(layers) => layers,
                    Err(fault) => {
                        self.tolerate(fault)?;
                        vec![own_layer]
                    }
                };
                if let Some(service) = self.services.iter_mut().find(|service| service.name == entry.key) {
                    service.add_layers(layers);
                } else {
                    let mut service = Service {
                        name: entry.key.clone(),
                        cause: format!("{path}:{}", entry.position.line),
                        ..Service::default()
                    };
                    service.add_layers(layers);
                    self.services.push(service);
                }
            }
            self.roots.push(root);
        }
        Ok(())
    }

    /// The definitions that a service extends, followed by its own.
    fn resolve_layers(
        &mut self,
        own_layer: Layer,
        source: &Source<'_>,
        scope: &Scope,
    ) -> Result<Vec<Layer>, DetectionError> {
        let mut layers = Vec::new();
        let mut layer = own_layer;
        while let Some(extends) = layer.node.get("extends") {
            let cause = layer.place(extends);
            let text = |node: &Node| scope.fill(node.text().unwrap_or_default()).text;
            let name = text(extends.get("service").unwrap_or(extends));
            let mut base = layer.clone();
            if let Some(file) = extends.get("file") {
                base.file = layer.path(&text(file)).ok_or_else(|| outside(&cause))?;
                base.directory = directory_of(&base.file);
            }

            let root = self.parse(&base.file, &cause, source)?;
            let is_too_deep = layers.len() >= LAYERS_MAX;
            let extended = if is_too_deep { None } else { services_of(&root).iter().find(|entry| entry.key == name) };
            let Some(extended) = extended else {
                return Err(DetectionError(format!(
                    "{cause}: {} has no service `{name}`, or services extend each other",
                    base.file
                )));
            };
            layers.push(std::mem::replace(&mut layer, base.with(&extended.value)));
        }

        layers.push(layer);
        layers.reverse();
        Ok(layers)
    }

    fn parse(&mut self, path: &str, cause: &str, source: &Source<'_>) -> Result<Rc<Node>, DetectionError> {
        if let Some(root) = self.files.get(path) {
            return Ok(Rc::clone(root));
        }

        let text = relative(path)
            .and_then(|path| (source.read)(&path))
            .ok_or_else(|| DetectionError(format!("{cause}: the project has no file {path}")))?;
        let error = |fault: Fault| DetectionError(format!("{path}:{}: {}", fault.line, fault.message));
        let (root, faults) = parse_foreign(&text).map_err(error)?;
        for fault in faults {
            self.tolerate(error(fault))?;
        }

        self.files.insert(path.to_owned(), Rc::clone(&root));
        Ok(root)
    }
}

/// The files of one project, and the place that names them.
struct Project {
    directory: String,
    paths: Vec<String>,
    cause: String,
}

impl Project {
    /// Reads an entry of `include`, and adds its variables to `scope`.
    fn read_include(node: &Node, root: &Layer, source: &Source<'_>, scope: &mut Scope) -> Result<Self, DetectionError> {
        let cause = root.place(node);
        let paths_of = |key: &str| -> Result<Vec<String>, DetectionError> {
            let short_form = if key == "path" { node.text() } else { None };
            node.one_or_more(key)
                .filter_map(Node::text)
                .chain(short_form)
                .map(|path| root.path(&scope.fill(path).text).ok_or_else(|| outside(&cause)))
                .collect()
        };

        let paths = paths_of("path")?;
        let mut env_files = paths_of("env_file")?;
        let directory = paths_of("project_directory")?
            .pop()
            .or_else(|| paths.first().map(|path| directory_of(path)))
            .ok_or_else(|| DetectionError(format!("{cause}: `include` names no file")))?;
        if env_files.is_empty() {
            env_files.extend(relative(&format!("{directory}/{ENV_FILE}")));
        }

        let mut values = BTreeMap::new();
        for file in &env_files {
            values.extend(read_file(source, file)?.unwrap_or_default());
        }
        scope.include(values).map_err(|name| {
            DetectionError(format!(
                "{cause}: included projects have different values for {name}, but an application has one: \
                 rename it in one of them"
            ))
        })?;
        Ok(Self { directory, paths, cause })
    }
}

/// The services of a file. The first version of the format had them at the top level.
fn services_of(root: &Node) -> &[Entry] {
    root.get("services").unwrap_or(root).entries()
}

pub(super) fn directory_of(file: &str) -> String {
    file.rsplit_once('/').map_or(".", |(directory, _)| directory).to_owned()
}

fn outside(cause: &str) -> DetectionError {
    DetectionError(format!("{cause}: the file is outside of the project: deploy the directory that contains both"))
}
