//! Layers as builders write them, and as attackers would.

use std::os::unix::fs::MetadataExt as _;

use tar::{Builder, EntryType, Header};

use super::*;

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

fn apply(root: &Path, layers: &[&[&str]]) -> Result<(), UnpackError> {
    let mut tree =
        ImageTree::open(root, None, Limits::default()).map_err(|error| UnpackError::write(root.to_owned(), error))?;
    layers.iter().try_for_each(|lines| tree.apply(&*layer(lines)))
}

#[test]
fn later_layers_replace_and_remove_what_earlier_ones_created() {
    let root = tempfile::tempdir().unwrap();
    let first = ["usr/lib/", "lib -> /usr/lib", "gone/a", "opaque/old", "opaque/sub/old", "swap/a", "null device"];
    let second = ["lib/x", "same = usr/lib/x", ".wh.gone", "opaque/sub/new", "opaque/.wh..wh..opq", "swap"];

    apply(root.path(), &[&first, &second]).unwrap();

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

    for attack in attacks {
        let root = tempfile::tempdir_in(outside.path()).unwrap();
        let outcome = apply(root.path(), &[attack]);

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
