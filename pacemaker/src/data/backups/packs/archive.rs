//! Writes the entries of a catalog as a tar archive, in the format that GNU tar writes with `--xattrs --acls --sparse`.
//!
//! The `tar` crate only finds holes in files on a disk, and its extended headers have no name and only UTF-8 keys.

use std::collections::HashMap;
use std::io::{self, Write};

use common::file_backups::{CatalogEntry, CatalogEntryType, EscapedBytes, Extent};
use tar::{EntryType, Header};

/// Headers and contents are padded to a multiple of this.
const BLOCK_BYTES: u64 = 512;
/// Sites recognize backups by an extended header with such a name: see `package::SensitiveContent`.
const EXTENDED_HEADER_NAME: &[u8] = b"./PaxHeaders/entry";

/// An archive that is being written.
pub(super) struct TarWriter<'a> {
    output: &'a mut dyn Write,
    /// The name under which each file with several names has been written.
    linked: HashMap<EscapedBytes, Vec<u8>>,
}

impl<'a> TarWriter<'a> {
    pub(super) fn new(output: &'a mut dyn Write) -> Self {
        Self { output, linked: HashMap::new() }
    }

    /// Adds an entry. `copy` must write exactly the bytes of an extent.
    pub(super) fn append(
        &mut self,
        entry: &CatalogEntry,
        mut copy: impl FnMut(&Extent, &mut dyn Write) -> io::Result<()>,
    ) -> io::Result<()> {
        let mut name = [b"./", &*entry.path.bytes()].concat();
        if entry.file_type() == CatalogEntryType::Folder && !name.ends_with(b"/") {
            name.push(b'/');
        }

        let earlier_name = entry.hard_link.as_ref().and_then(|file| self.linked.get(file));
        let (kind, link) = match (earlier_name, entry.file_type()) {
            (Some(earlier_name), _) => (EntryType::Link, Some(earlier_name.clone())),
            (None, CatalogEntryType::File) => (EntryType::Regular, None),
            (None, CatalogEntryType::Folder) => (EntryType::Directory, None),
            (None, CatalogEntryType::Link) => (EntryType::Symlink, entry.target.as_ref().map(|to| to.bytes().into())),
            (None, CatalogEntryType::Pipe) => (EntryType::Fifo, None),
            (None, CatalogEntryType::Device) => (EntryType::Char, None),
        };

        let extents = if kind == EntryType::Regular { entry.extents.as_slice() } else { &[] };
        let data_bytes: u64 = extents.iter().map(|extent| extent.size).sum();
        let is_sparse = kind == EntryType::Regular && data_bytes != entry.size;
        let map = if is_sparse { sparse_map(entry) } else { Vec::new() };

        let mut records = attribute_records(entry);
        if is_sparse {
            add_record(&mut records, b"GNU.sparse.major", b"1");
            add_record(&mut records, b"GNU.sparse.minor", b"0");
            add_record(&mut records, b"GNU.sparse.name", &name);
            add_record(&mut records, b"GNU.sparse.realsize", entry.size.to_string().as_bytes());
        } else {
            add_record(&mut records, b"path", &name);
        }
        if let Some(link) = &link {
            add_record(&mut records, b"linkpath", link);
        }

        self.write_header(header(entry, EntryType::XHeader, EXTENDED_HEADER_NAME), records.len() as u64)?;
        self.output.write_all(&records)?;
        self.pad(records.len() as u64)?;

        let mut own_header = header(entry, kind, &name);
        fill(&mut own_header.as_old_mut().linkname, link.as_deref().unwrap_or_default());
        self.write_header(own_header, map.len() as u64 + data_bytes)?;
        self.output.write_all(&map)?;
        for extent in extents {
            copy(extent, self.output)?;
        }

        if let Some(file) = &entry.hard_link {
            self.linked.entry(file.clone()).or_insert(name);
        }
        self.pad(data_bytes)
    }

    /// Writes the two empty blocks that end an archive.
    pub(super) fn finish(self) -> io::Result<()> {
        self.output.write_all(&[0; 1_024])
    }

    fn write_header(&mut self, mut header: Header, size: u64) -> io::Result<()> {
        header.set_size(size);
        header.set_cksum();
        self.output.write_all(header.as_bytes())
    }

    fn pad(&mut self, written: u64) -> io::Result<()> {
        let missing = usize::try_from(written.next_multiple_of(BLOCK_BYTES) - written).unwrap_or_default();
        self.output.write_all(&[0; 512][..missing])
    }
}

/// A header without its size. A long name is cut off; the extended header has all of it.
fn header(entry: &CatalogEntry, kind: EntryType, name: &[u8]) -> Header {
    let mut header = Header::new_ustar();
    fill(&mut header.as_old_mut().name, name);
    header.set_entry_type(kind);
    header.set_mode(entry.permissions());
    header.set_uid(entry.owner.0.into());
    header.set_gid(entry.owner.1.into());
    header.set_mtime(entry.modified.0.try_into().unwrap_or_default());
    header
}

fn fill(field: &mut [u8], bytes: &[u8]) {
    let length = bytes.len().min(field.len());
    field[..length].copy_from_slice(&bytes[..length]);
}

/// The list of a file's parts that precedes them in the archive. An empty part at the end gives the file its size.
fn sparse_map(entry: &CatalogEntry) -> Vec<u8> {
    let parts = entry.extents.iter().map(|extent| (extent.offset, extent.size)).chain([(entry.size, 0)]);
    let lines = parts.map(|(offset, size)| format!("{offset}\n{size}\n"));

    let mut map = format!("{}\n{}", entry.extents.len() + 1, String::from_iter(lines)).into_bytes();
    map.resize(map.len().next_multiple_of(512), 0);
    map
}

/// The records with the exact time and the extended attributes.
fn attribute_records(entry: &CatalogEntry) -> Vec<u8> {
    let mut records = Vec::new();
    let (seconds, nanoseconds) = entry.modified;
    let time = if seconds < 0 { seconds.to_string() } else { format!("{seconds}.{nanoseconds:09}") };
    add_record(&mut records, b"mtime", time.as_bytes());

    for (name, value) in &entry.attributes {
        let value = value.bytes();
        match &*name.bytes() {
            b"system.posix_acl_access" => add_record(&mut records, b"SCHILY.acl.access", acl_text(&value).as_bytes()),
            b"system.posix_acl_default" => add_record(&mut records, b"SCHILY.acl.default", acl_text(&value).as_bytes()),
            name => {
                let escaped = name.iter().flat_map(|byte| match byte {
                    b'%' => b"%25".as_slice(),
                    b'=' => b"%3D".as_slice(),
                    other => std::slice::from_ref(other),
                });
                let key: Vec<u8> = b"SCHILY.xattr.".iter().chain(escaped).copied().collect();
                add_record(&mut records, &key, &value);
            }
        }
    }
    records
}

/// Adds `LENGTH KEY=VALUE`, whose length includes its own digits.
fn add_record(records: &mut Vec<u8>, key: &[u8], value: &[u8]) {
    let rest = key.len() + value.len() + " =\n".len();
    let digits = (rest + rest.to_string().len()).to_string().len();
    let length = (rest + digits).to_string();
    records.extend([length.as_bytes(), b" ", key, b"=", value, b"\n"].concat());
}

/// An ACL as text. The kernel stores a version, and then a tag, the permissions and an ID for each of its rules.
fn acl_text(attribute: &[u8]) -> String {
    let (rules, _) = attribute.get(4..).unwrap_or_default().as_chunks::<8>();
    let lines = rules.iter().map(|[tag, _, permissions, _, id @ ..]| {
        let id = u32::from_le_bytes(*id);
        let subject = match tag {
            0x01 => "user:".to_owned(),
            0x02 => format!("user:{id}"),
            0x04 => "group:".to_owned(),
            0x08 => format!("group:{id}"),
            0x10 => "mask:".to_owned(),
            _ => "other:".to_owned(),
        };
        let flags = [(4, 'r'), (2, 'w'), (1, 'x')].map(|(bit, flag)| if permissions & bit == 0 { '-' } else { flag });
        format!("{subject}:{}\n", String::from_iter(flags))
    });
    lines.collect()
}

#[cfg(test)]
mod tests {
    use std::fs;
    use std::os::unix::fs::MetadataExt as _;
    use std::path::Path;
    use std::process::Command;

    use common::file_backups::PackId;

    use super::*;

    fn entry(path: &[u8], mode: u32) -> CatalogEntry {
        CatalogEntry { path: EscapedBytes::new(path), mode, modified: (1_000, 5), ..CatalogEntry::default() }
    }

    fn file(path: &[u8], size: u64, parts: &[(u64, u64)]) -> CatalogEntry {
        let extent = |&(offset, size)| Extent { offset, size, pack: PackId(1), position: 0, length: 0 };
        CatalogEntry { size, extents: parts.iter().map(extent).collect(), ..entry(path, 0o100_640) }
    }

    /// Unpacks the entries with GNU tar. Their extents consist of `x`.
    fn unpack(entries: &[CatalogEntry], directory: &Path) {
        let mut bytes = Vec::new();
        let mut archive = TarWriter::new(&mut bytes);
        for entry in entries {
            archive
                .append(entry, |extent, output| output.write_all(&vec![b'x'; extent.size.try_into().unwrap()]))
                .unwrap();
        }
        archive.finish().unwrap();
        fs::write(directory.join("archive"), bytes).unwrap();

        let arguments = ["--xattrs", "--acls", "--no-same-owner", "-xpf", "archive"];
        let output = Command::new("tar").env("LC_ALL", "C").args(arguments).current_dir(directory).output().unwrap();
        assert!(output.status.success() && output.stderr.is_empty(), "{output:?}");
    }

    #[test]
    fn tar_unpacks_holes_links_long_names_and_modes() {
        let directory = tempfile::tempdir().unwrap();
        let long = format!("folder/{}", "ü=% \n".repeat(30));
        let linked =
            |path: &[u8]| CatalogEntry { hard_link: Some(EscapedBytes::new(b"gone")), ..file(path, 3, &[(0, 3)]) };
        let entries = [
            file(b"sparse", 3 << 20, &[(65_536, 65_536), (1 << 20, 65_536)]),
            file(b"holes", 70_000, &[]),
            file(b"tail", 65_540, &[(65_536, 4)]),
            linked(long.as_bytes()),
            linked(b"second"),
            entry(b"folder", 0o040_750),
            CatalogEntry { target: Some(EscapedBytes::new(long.as_bytes())), ..entry(b"link", 0o120_777) },
        ];

        unpack(&entries, directory.path());

        let path = |name: &str| directory.path().join(name);
        let sparse = fs::read(path("sparse")).unwrap();
        assert_eq!((sparse.len(), sparse[65_535], sparse[65_536], sparse[1 << 20]), (3 << 20, 0, b'x', b'x'));
        assert!(fs::metadata(path("sparse")).unwrap().blocks() < 1_000);
        assert_eq!(fs::read(path("holes")).unwrap(), vec![0; 70_000]);
        assert!(fs::read(path("tail")).unwrap().ends_with(b"\0xxxx"));
        assert_eq!(fs::read(path("link")).unwrap(), b"xxx");
        assert_eq!(fs::metadata(path("second")).unwrap().nlink(), 2);
        let folder = fs::metadata(path("folder")).unwrap();
        assert_eq!((folder.mode(), folder.mtime(), folder.mtime_nsec()), (0o040_750, 1_000, 5));
    }

    #[test]
    fn tar_unpacks_attributes_and_acls() {
        let directory = tempfile::tempdir().unwrap();
        let rule = |tag: u8, permissions: u8, id: u32| [[tag, 0, permissions, 0], id.to_le_bytes()].concat();
        let any = u32::MAX;
        let acl =
            [vec![2, 0, 0, 0], rule(1, 6, any), rule(2, 4, 0), rule(4, 4, any), rule(16, 4, any), rule(32, 0, any)];
        let attributes = [("user.a=%", b"\0\xff\n".to_vec()), ("system.posix_acl_access", acl.concat())];
        let escaped =
            attributes.iter().map(|(name, value)| (EscapedBytes::new(name.as_bytes()), EscapedBytes::new(value)));

        unpack(&[CatalogEntry { attributes: escaped.collect(), ..file(b"a", 0, &[]) }], directory.path());

        for (name, value) in attributes {
            let mut buffer = [0; 100];
            let length = rustix::fs::getxattr(directory.path().join("a"), name, &mut buffer).unwrap();
            assert_eq!(buffer[..length], value, "{name}");
        }
    }

    #[test]
    fn length_of_a_record_includes_its_own_digits() {
        for length in 0..1_100 {
            let mut record = Vec::new();

            add_record(&mut record, b"k", &vec![b'v'; length]);

            assert!(record.starts_with(format!("{} k=", record.len()).as_bytes()));
        }
    }
}
