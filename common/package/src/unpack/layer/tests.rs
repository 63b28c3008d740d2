//! Layers as builders write them, and as attackers would.

use std::os::unix::fs::MetadataExt as _;

use tar::{Builder, EntryType, Header};

use super::*;
use crate::{ArchiveKind, extract};

/// A layer with a line for each entry: `name/`, `name -> link`, `name = hard link` or `name`.
fn layer(lines: &[&str]) -> Vec<u8> {
    let mut builder = Builder::new(Vec::new());
    for line in lines {
        let (kind, name, target) = match line.split(' ').collect::<Vec<_>>()[..] {
            [name, "->", target] => (EntryType::Symlink, name, target),
            [name, "=", target] => (EntryType::Link, name, target),
            [name, "device"] => (EntryType::Char, name, ""),
            _ if line.ends_with('/') => (EntryType::Directory, *line, ""),
            _ => (EntryType::Regular, *line, ""),
        };

        let mut header = Header::new_old();
        header.as_old_mut().name[..name.len()].copy_from_slice(name.as_bytes());
        header.set_link_name_literal(target).unwrap();
        header.set_entry_type(kind);
        header.set_mode(0o4755);
        header.set_size(0);
        header.set_cksum();
        builder.append(&header, io::empty()).unwrap();
    }

    builder.into_inner().unwrap()
}

/// The two ways to apply a layer, which must have the same result.
#[derive(Clone, Copy, Debug)]
enum Way {
    Directly,
    Extracted,
}

fn apply(root: &Path, layers: &[&[&str]], way: Way) -> Result<(), UnpackError> {
    let write_error = |error| UnpackError::write(root.to_owned(), error);
    let mut tree = ImageTree::open(root, None, Limits::default()).map_err(write_error)?;

    layers.iter().try_for_each(|lines| match way {
        Way::Directly => tree.apply(&*layer(lines)),
        Way::Extracted => {
            let store = tempfile::tempdir().map_err(write_error)?;
            let extracted = store.path().join("layer");
            extract(&*layer(lines), &extracted, ArchiveKind::Layer { owners: None }, &Limits::default())?;
            tree.apply_extracted(&extracted)
        }
    })
}

#[test]
fn layer_that_replaces_a_linked_file_leaves_other_trees_unchanged() {
    let store = tempfile::tempdir().unwrap();
    let base = store.path().join("base");
    extract(&*layer(&["kept", "replaced"]), &base, ArchiveKind::Layer { owners: None }, &Limits::default()).unwrap();
    let roots = [(); 2].map(|()| tempfile::tempdir().unwrap());
    let mut trees = roots.each_ref().map(|root| ImageTree::open(root.path(), None, Limits::default()).unwrap());

    for tree in &mut trees {
        tree.apply_extracted(&base).unwrap();
    }
    apply(roots[1].path(), &[&["replaced"]], Way::Extracted).unwrap();

    let inodes = |name: &str| roots.each_ref().map(|root| root.path().join(name).metadata().unwrap().ino());
    assert_eq!(inodes("kept")[0], inodes("kept")[1]);
    assert_ne!(inodes("replaced")[0], inodes("replaced")[1]);
}

#[test]
fn later_layers_replace_and_remove_what_earlier_ones_created() {
    check_replacing_and_removing(Way::Directly);
    check_replacing_and_removing(Way::Extracted);
}

fn check_replacing_and_removing(way: Way) {
    let root = tempfile::tempdir().unwrap();
    let first = ["usr/lib/", "lib -> /usr/lib", "gone/a", "opaque/old", "opaque/sub/old", "swap/a", "null device"];
    let second = ["lib/x", "same = usr/lib/x", ".wh.gone", "opaque/sub/new", "opaque/.wh..wh..opq", "swap"];

    apply(root.path(), &[&first, &second], way).unwrap();

    let metadata = |path: &str| root.path().join(path).symlink_metadata().ok();
    assert_eq!(metadata("usr/lib/x").unwrap().ino(), metadata("same").unwrap().ino());
    assert_eq!(metadata("same").unwrap().mode() & 0o7777, 0o755);
    assert!(metadata("swap").unwrap().is_file() && metadata("opaque/sub/new").is_some());
    for path in ["gone", ".wh.gone", "opaque/old", "opaque/sub/old", "null"] {
        assert!(metadata(path).is_none(), "{path}");
    }
}

#[test]
fn a_hostile_layer_changes_nothing_outside_of_its_directory() {
    let outside = tempfile::tempdir().unwrap();
    fs::write(outside.path().join("secret"), "kept").unwrap();
    let link = format!("out -> {}", outside.path().display());
    let attacks: [&[&str]; 9] = [
        &["../secret"],
        &[&link, "out/secret"],
        &["up -> ..", "up/secret"],
        &["up -> ..", "up/.wh.secret"],
        &["up -> ..", "stolen = up/secret"],
        &["stolen = ../secret"],
        &["file -> ../secret", "file"],
        &["up -> ..", "up/.wh..wh..opq"],
        &[".wh..."],
    ];

    for (attack, way) in attacks.into_iter().flat_map(|attack| [(attack, Way::Directly), (attack, Way::Extracted)]) {
        let root = tempfile::tempdir_in(outside.path()).unwrap();
        let outcome = apply(root.path(), &[attack], way);

        let secret = outside.path().join("secret");
        assert_eq!(fs::read_to_string(&secret).unwrap(), "kept", "{attack:?}: {outcome:?}");
        assert_eq!(secret.metadata().unwrap().nlink(), 1, "{attack:?}");
    }
}

#[test]
fn the_limits_apply_to_all_layers_together() {
    let root = tempfile::tempdir().unwrap();
    let mut tree = ImageTree::open(root.path(), None, Limits { entries: 3, ..Limits::default() }).unwrap();

    tree.apply(&*layer(&["a", "b"])).unwrap();
    let error = tree.apply(&*layer(&["c", "d"])).unwrap_err();

    assert!(error.to_string().contains("limit of 3 files"), "{error}");
}
