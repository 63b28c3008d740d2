//! One service of a compose file, with the definitions that it extends.

use std::collections::BTreeMap;
use std::rc::Rc;

use common::manifest::tree::{Entry, Node};
use common::text::join_or;

use super::scope::Scope;
use crate::draft::label;
use crate::source::existing::ExistingApplication;

/// The condition of `depends_on` that waits for the end of a service.
pub(super) const COMPLETED: &str = "service_completed_successfully";

/// A service that gets requests.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Site {
    pub(super) service: String,
    /// `None` means the port that the image exposes.
    pub(super) port: Option<u16>,
    /// None if the site has a hostname of its own.
    pub(super) parent: Option<SiteParent>,
}

/// The service whose hostname a site shares.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct SiteParent {
    pub(super) service: String,
    /// The path of the site below that hostname.
    pub(super) path: String,
}

/// A mapping in a file.
#[derive(Clone, Debug)]
pub(super) struct Layer {
    pub(super) node: Rc<Node>,
    pub(super) file: String,
    /// The directory that its paths are relative to.
    pub(super) directory: String,
}

impl Layer {
    /// Another mapping of the same file.
    pub(super) fn with(&self, node: &Rc<Node>) -> Self {
        Self { node: Rc::clone(node), ..self.clone() }
    }

    /// The file and line of a value in this layer.
    pub(super) fn place(&self, node: &Node) -> String {
        format!("{}:{}", self.file, node.position.line)
    }

    /// Makes a path in this layer relative to the project; none if the path leads outside.
    pub(super) fn path(&self, path: &str) -> Option<String> {
        if path.starts_with(['/', '~']) {
            return None;
        }
        relative(&format!("{}/{path}", self.directory))
    }
}

/// Normalizes a path below the project's directory.
pub(super) fn relative(path: &str) -> Option<String> {
    let mut names = Vec::new();
    for name in path.split('/') {
        match name {
            "" | "." => {}
            ".." => drop(names.pop()?),
            name => names.push(name),
        }
    }

    let is_inside = !path.starts_with(['/', '~']) && !path.contains(':');
    let path = join_or(&names, "/", ".");
    is_inside.then_some(path)
}

/// A service.
#[derive(Clone, Debug, Default)]
pub(super) struct Service {
    pub(super) name: String,
    /// The file and the line.
    pub(super) cause: String,
    /// The service's definitions. Later ones win, and lists are joined.
    pub(super) layers: Vec<Layer>,
    /// The templates of the service's variables. `$NAME` is left out if it has no value.
    pub(super) environment: BTreeMap<String, String>,
}

/// A port under `ports` or `expose`.
#[derive(Clone, Copy, Debug)]
pub(super) struct Port {
    /// The port inside of the container.
    pub(super) target: u16,
    /// The port of the machine; none for a random one.
    pub(super) published: Option<u16>,
    /// True if it is published only on the loopback interface.
    pub(super) is_local: bool,
}

impl Service {
    /// The name of its type.
    pub(super) fn label(&self) -> String {
        label(&self.name)
    }

    /// True if it has a `build`.
    pub(super) fn is_built(&self) -> bool {
        self.find(&["build"]).is_some()
    }

    /// The template of the directory that it is built from, and the definition that this is relative to.
    pub(super) fn build_context(&self) -> Option<(&Layer, &str)> {
        let written = self.layers.iter().rev().find_map(|layer| {
            let build = layer.node.get("build")?;
            Some((layer, build.get("context").unwrap_or(build).text()?))
        });
        written.or_else(|| Some((self.find(&["build"])?.0, ".")))
    }

    /// True if it publishes or exposes ports.
    pub(super) fn has_ports(&self) -> bool {
        self.find(&["ports"]).is_some() || self.find(&["expose"]).is_some()
    }

    /// The names of its profiles.
    pub(super) fn profiles(&self) -> impl Iterator<Item = &str> {
        self.items("profiles").filter_map(|(_, node)| node.text())
    }

    /// True if it needs no profile, or one of its profiles is enabled.
    pub(super) fn is_enabled_by(&self, enabled: &[String]) -> bool {
        let is_enabled =
            |profile: &str| profile.is_empty() || enabled.iter().any(|name| name == "*" || name == profile);
        self.profiles().next().is_none() || self.profiles().any(is_enabled)
    }

    /// True if an application has it as a type or as a database.
    pub(super) fn runs_in(&self, existing: &ExistingApplication) -> bool {
        existing.types.contains_key(&self.label()) || existing.databases.contains(&self.label())
    }

    /// Adds later definitions. Their tags `!reset` and `!override` discard parts of the earlier ones.
    pub(super) fn add_layers(&mut self, layers: Vec<Layer>) {
        for layer in layers {
            for earlier in &mut self.layers {
                earlier.node = earlier.node.without_tagged(&layer.node);
            }
            self.layers.push(layer.with(&layer.node.without_resets()));
        }
    }

    /// The value at a path of keys, and the definition that has it.
    pub(super) fn find(&self, path: &[&str]) -> Option<(&Layer, &Node)> {
        self.layers.iter().rev().find_map(|layer| {
            let node = path.iter().try_fold(&*layer.node, |node, key| node.get(key))?;
            (!node.is_null()).then_some((layer, node))
        })
    }

    /// The text at a path of keys, with the values of its variables.
    pub(super) fn text(&self, path: &[&str], scope: &Scope) -> Option<String> {
        Some(scope.fill_visible(self.find(path)?.1.text()?).text)
    }

    /// The keys of all definitions.
    pub(super) fn entries(&self) -> impl Iterator<Item = (&Layer, &Entry)> {
        self.layers.iter().flat_map(|layer| layer.node.entries().iter().map(move |entry| (layer, entry)))
    }

    /// The entries of the lists under a key.
    pub(super) fn items<'a>(&'a self, key: &'a str) -> impl Iterator<Item = (&'a Layer, &'a Node)> {
        self.layers.iter().flat_map(move |layer| layer.node.one_or_more(key).map(move |node| (layer, node)))
    }

    /// The pairs under a path of keys, each written as a mapping or as a list of `NAME=value`.
    pub(super) fn pairs(&self, path: &[&str]) -> Vec<(String, Option<String>)> {
        self.layers
            .iter()
            .map(|layer| path.iter().try_fold(&*layer.node, |node, key| node.get(key)))
            .flat_map(variables)
            .collect()
    }

    /// The names by which other services reach the service, its own name first.
    pub(super) fn names(&self, services: &[Self], scope: &Scope) -> Vec<String> {
        let aliases = self
            .layers
            .iter()
            .filter_map(|layer| layer.node.get("networks"))
            .flat_map(Node::entries)
            .flat_map(|network| network.value.one_or_more("aliases"))
            .filter_map(Node::text);
        let links = services
            .iter()
            .flat_map(|other| other.items("links"))
            .filter_map(|(_, link)| link.text()?.strip_prefix(&self.name)?.strip_prefix(':'));
        let own_names = ["container_name", "hostname"].into_iter().filter_map(|key| self.find(&[key])?.1.text());

        let mut names = vec![self.name.clone()];
        for name in own_names.chain(aliases).chain(links).map(|template| scope.fill(template).text) {
            if !name.is_empty() && !names.contains(&name) {
                names.push(name);
            }
        }
        names
    }

    /// The condition under which it starts after another service; none if it does not wait for that service.
    pub(super) fn condition_for(&self, other: &str) -> Option<&str> {
        let is_listed = ["depends_on", "links"]
            .into_iter()
            .flat_map(|key| self.items(key))
            .filter_map(|(_, node)| node.text()?.split(':').next())
            .any(|name| name == other);
        let is_awaited = is_listed
            || self.layers.iter().any(|layer| {
                layer.node.get("depends_on").is_some_and(|dependencies| dependencies.get(other).is_some())
            });

        let condition = self.find(&["depends_on", other, "condition"]);
        is_awaited.then(|| condition.and_then(|(_, node)| node.text()).unwrap_or("service_started"))
    }

    /// The TCP ports under `ports` or `expose`. Of a range, the first counts.
    pub(super) fn ports(&self, key: &str, scope: &Scope) -> Vec<Port> {
        let ports = self.items(key).filter_map(|(_, node)| {
            let text = |node: Option<&Node>| scope.fill(node.and_then(Node::text).unwrap_or_default()).text;
            let [address, published, target, protocol] =
                ["host_ip", "published", "target", "protocol"].map(|key| text(node.get(key)));
            let short_form = match node.text() {
                Some(_) => text(Some(node)),
                None => format!("{address}:{published}:{target}/{protocol}"),
            };

            let number = |text: &str| text.split(['-', '/']).next()?.parse().ok().filter(|port| *port != 0);
            let mut parts = short_form.rsplitn(3, ':');
            Some(Port {
                target: parts.next().filter(|target| !target.ends_with("/udp")).and_then(number)?,
                published: parts.next().and_then(number),
                is_local: parts.next().is_some_and(|address| {
                    ["127.", "localhost", "[::1]", "::1"].iter().any(|start| address.starts_with(start))
                }),
            })
        });
        ports.collect()
    }

    /// The last part of its image's name, such as `postgres`.
    pub(super) fn product(&self, scope: &Scope) -> String {
        super::product_of(&self.text(&["image"], scope).unwrap_or_default()).to_owned()
    }

    /// The templates of the service's commands and its health check.
    pub(super) fn commands(&self) -> Vec<&str> {
        let paths = [&["command"][..], &["entrypoint"], &["healthcheck", "test"]];
        paths
            .into_iter()
            .filter_map(|path| Some(self.find(path)?.1))
            .flat_map(|node| node.items().iter().map(|word| &**word).chain([node]))
            .filter_map(Node::text)
            .collect()
    }
}

/// A mapping, or a list of `NAME=value`. A name without a value refers to the developer's environment.
fn variables(node: Option<&Node>) -> Vec<(String, Option<String>)> {
    let pairs = node
        .map(Node::entries)
        .unwrap_or_default()
        .iter()
        .map(|entry| (entry.key.clone(), entry.value.text().map(str::to_owned)));
    let items = node.map(Node::items).unwrap_or_default().iter().filter_map(|item| {
        let text = item.text()?;
        Some(match text.split_once('=') {
            Some((name, value)) => (name.to_owned(), Some(value.to_owned())),
            None => (text.to_owned(), None),
        })
    });
    pairs.chain(items).collect()
}
