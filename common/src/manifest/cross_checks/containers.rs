//! Checks the keys of images and networks against each other.

use super::super::excerpt::excerpt;
use super::super::fault::Faults;
use super::super::path::Path;
use super::super::runtime::IMAGE;
use super::super::tree::{Node, Scalar};
use super::is_standalone;

/// Checks the whole document.
pub(super) fn check(root: &Node, faults: &mut Faults) {
    let instances = root.get("instances").map(Node::items).unwrap_or_default();
    let names: Vec<&str> = instances.iter().filter_map(|instance| instance.get("name")?.text()).collect();
    let check_name = |node: &Node, path: &Path, faults: &mut Faults| {
        if let Some(name) = node.text().filter(|name| !names.contains(name)) {
            let message = format!("there is no instance type {}", excerpt(name));
            faults.push(node.position, path, message);
        }
    };

    for (index, instance) in instances.iter().enumerate() {
        let path = Path::root().key("instances").index(index);
        for dependency in instance.get("after").map(Node::items).unwrap_or_default() {
            check_name(dependency, &path.key("after"), faults);
        }
        check_type(instance, &path, faults);
    }

    let Some(application) = root.get("application") else {
        return;
    };
    let path = Path::root().key("application");
    if let Some(name) = application.get("release").and_then(|release| release.get("instance")) {
        check_name(name, &path.key("release").key("instance"), faults);
    }

    let has_only_images = !instances.is_empty() && instances.iter().all(|instance| is_image(instance));
    for (key, hint) in [("keep", "list them under `volumes`"), ("apt", "install them in a Dockerfile")] {
        if has_only_images && let Some(entry) = application.entry(key) {
            faults.push(entry.position, &path.key(key), format!("this does not apply to images: {hint}"));
        }
    }
}

pub(super) fn is_private(instance: &Node) -> bool {
    instance.get("public").and_then(Node::scalar).and_then(Scalar::boolean) == Some(false)
}

pub(super) fn is_image(instance: &Node) -> bool {
    instance.get("runtime").and_then(|runtime| runtime.get("plugin")?.text()) == Some(IMAGE)
}

fn check_type(instance: &Node, path: &Path, faults: &mut Faults) {
    let mut refuse = |key, is_wrong: bool, message: &str| {
        if is_wrong && let Some(entry) = instance.entry(key) {
            faults.push(entry.position, &path.key(key), message);
        }
    };

    let has_network = is_image(instance)
        || instance.get("port").is_some()
        || instance.get("own_network").and_then(Node::scalar).and_then(Scalar::boolean) == Some(true);
    let parameters = instance.get("runtime").and_then(|runtime| runtime.get("parameters"));
    let has_image_and_build =
        parameters.is_some_and(|parameters| parameters.get("image").is_some() && parameters.get("build").is_some());

    refuse(
        "runtime",
        !is_standalone(instance) && parameters.is_some_and(|parameters| parameters.get("ready").is_some()),
        "`ready` is for standalone types: others are ready when they listen on their port",
    );
    refuse(
        "port",
        is_standalone(instance),
        "a standalone type has no port: use `public: false` instead of `standalone`",
    );
    refuse("hostnames", is_private(instance), "a type with `public: false` has no hostnames");
    refuse(
        "allow_from",
        is_standalone(instance) && !has_network,
        "a standalone type is reachable only in its own network: add `own_network: true`",
    );
    refuse("after", !has_network, "only images and types with a `port` can wait for others");
    refuse("runtime", is_image(instance) && has_image_and_build, "it has both an `image` and a `build`: remove one");
}
