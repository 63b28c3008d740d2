//! Checks `scale`, `sleep`, `static` and `directory` against the other keys of their instance type.

use std::rc::Rc;

use super::super::check::parse_integer;
use super::super::fault::Faults;
use super::super::path::Path;
use super::super::rule::DOCUMENT_ROOT;
use super::super::tree::Node;
use super::containers::{is_image, is_private};
use super::is_standalone;
use crate::manifest::service::DIRECTORIES;
use crate::text::is_alphanumeric_or;

/// The most directories under `static`. Routers compare each with the path of every request.
const STATIC_MAX: usize = 16;

/// Checks the whole document.
pub(super) fn check(root: &Node, faults: &mut Faults) {
    let instances = root.get("instances").map(Node::items).unwrap_or_default();
    for (index, instance) in instances.iter().enumerate() {
        let path = Path::root().key("instances").index(index);
        for rule in scale_rules(instance, instances).into_iter().chain(other_rules(instance, instances)) {
            if rule.is_broken
                && let Some(entry) = instance.entry(rule.key)
            {
                faults.push(entry.position, &path.key(rule.key), rule.message);
            }
        }
        if let Some(files) = instance.get("static") {
            check_files(files, &path.key("static"), faults);
        }
    }
}

/// A rule for one key of an instance type.
struct KeyRule {
    key: &'static str,
    /// True if the instance type must not have the key as it is written.
    is_broken: bool,
    message: &'static str,
}

/// True if the type has no public address.
fn is_hidden(instance: &Node) -> bool {
    is_standalone(instance) || is_private(instance)
}

fn scale_rules(instance: &Node, instances: &[Rc<Node>]) -> [KeyRule; 5] {
    let value = |key| instance.get("scale").and_then(|scale| scale.get(key));
    let has = |key| value(key).is_some();
    let number = |key| value(key).and_then(Node::text).and_then(parse_integer);
    let is_worker = is_hidden(instance);

    [
        (number("max").is_some_and(|max| number("min") > Some(max)), "`min` is greater than `max`"),
        (
            number("min") == Some(0) && !(is_worker && has("url")),
            "only a worker with a `url` can have `min: 0`: use `sleep` for a type with requests",
        ),
        (
            is_worker && (has("requests") || has("latency")),
            "routers send no requests to this type: scale it by `cpu` or `url`",
        ),
        (
            has("url") && instances.iter().all(|instance_type| is_hidden(instance_type)),
            "no type of this application takes requests, so none can answer the `url`",
        ),
        (has("backlog") && !has("url"), "`backlog` needs a `url` that returns the number of waiting and running tasks"),
    ]
    .map(|(is_broken, message)| KeyRule { key: "scale", is_broken, message })
}

fn other_rules(instance: &Node, instances: &[Rc<Node>]) -> [KeyRule; 5] {
    let name_of =
        |instance_type: &Node| instance_type.get("name").and_then(Node::text).unwrap_or_default().to_ascii_lowercase();
    let file_server = format!("{}-static", name_of(instance));

    [
        ("sleep", is_hidden(instance), "routers send no requests to this type, so nothing would wake it"),
        ("static", is_hidden(instance), "routers send no requests to this type"),
        ("static", is_image(instance), "the node cannot serve the files of an image"),
        (
            "static",
            instances.iter().any(|instance_type| name_of(instance_type) == file_server),
            "another type has this type's name with `-static`, which the server of these files needs",
        ),
        ("directory", is_image(instance), "for an image, this is a parameter of the runtime"),
    ]
    .map(|(key, is_broken, message)| KeyRule { key, is_broken, message })
}

fn check_files(files: &Node, path: &Path, faults: &mut Faults) {
    if !(1..=STATIC_MAX).contains(&files.entries().len()) {
        let message = format!("expected 1 to {STATIC_MAX} directories, such as {{/static: public/assets}}");
        return faults.push(files.position, path, message);
    }

    let is_name = |name: &str| !name.is_empty() && !name.starts_with('.') && is_alphanumeric_or(name, "-._~");
    for entry in files.entries() {
        let prefix = entry.key.trim_end_matches('/').strip_prefix('/');
        if !prefix.is_some_and(|prefix| prefix.split('/').all(is_name)) {
            faults.push(entry.position, path, "expected the beginning of a URL's path, such as /static");
        }

        let directory = entry.value.text().unwrap_or_default();
        let relative = directory.strip_prefix(DIRECTORIES).and_then(|rest| rest.strip_prefix('/')).unwrap_or(directory);
        if (DOCUMENT_ROOT.check)(relative).is_err() || relative.trim_matches(['.', '/']).is_empty() {
            let message = "expected a directory below the package's top, such as public/assets, or of a service, \
                 such as /data/uploads";
            faults.push(entry.value.position, path, message);
        }
    }
}
