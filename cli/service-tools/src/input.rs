//! Recognizes the format of an imported file. Dumps are decompressed and decoded; for anything else, the error names
//! the format.

mod encoding;

use std::io::{self, BufReader, Cursor, Read};

use flate2::bufread::MultiGzDecoder;

/// How much of a file is enough to recognize it.
const PEEK_BYTES: u64 = 4 * 1024;
const GZIP_MAGIC: &[u8] = &[0x1f, 0x8b];
/// The first bytes of archives that `pg_dump` makes with `--format=custom` and `--format=tar`.
const ARCHIVE_SIGNATURES: [&[u8]; 2] = [b"PGDMP", b"toc.dat\0"];
/// The first bytes of files that must be decompressed first.
const COMPRESSED_SIGNATURES: [(&[u8], &str); 8] = [
    (b"\xfd7zXZ\0", "xz"),
    (b"\x28\xb5\x2f\xfd", "zstd"),
    (b"\x04\x22\x4d\x18", "lz4"),
    (b"BZh", "bzip2"),
    (b"PK\x03\x04", "zip"),
    (b"7z\xbc\xaf\x27\x1c", "7-Zip"),
    (b"Rar!", "RAR"),
    (b"\x1f\x9d", "compress"),
];
/// The first bytes of files that are not SQL, in lower case.
const NON_SQL_SIGNATURES: [(&str, &str); 8] = [
    ("sqlite format 3\0", "an SQLite database: write it as SQL with `sqlite3 FILE .dump`, and adapt that"),
    ("redis0", "a dump of Redis"),
    ("<!doctype html", "an HTML page: the download may need a login"),
    ("<html", "an HTML page: the download may need a login"),
    ("<?xml", "XML: export the database as SQL"),
    ("{", "JSON: export the database as SQL"),
    ("[", "JSON: export the database as SQL"),
    ("xbstck", "a backup of the server's files: make a dump with `mysqldump`"),
];
/// The beginning of one of the first lines of a dump, and the protocol of its database.
const DUMP_HEADERS: [(&str, &str); 5] = [
    ("-- PostgreSQL database ", "pgsql"),
    ("PGDMP", "pgsql"),
    ("-- MySQL dump ", "mysql"),
    ("-- MariaDB dump ", "mysql"),
    ("-- phpMyAdmin SQL Dump", "mysql"),
];

/// Comments and a statement about the search path may precede the line that identifies a dump.
const DUMP_LINES: usize = 5;

pub(super) enum DumpFile {
    Sql(Box<dyn Read + Send>),
    /// An archive that `pg_restore` converts into SQL.
    Archive(Box<dyn Read + Send>),
}

/// Recognizes a file for a database with this protocol.
pub(super) fn open(file: impl Read + Send + 'static, protocol: &str) -> io::Result<DumpFile> {
    let (mut head, mut input) = peek(Box::new(file))?;
    if head.starts_with(GZIP_MAGIC) {
        let decoder = MultiGzDecoder::new(BufReader::new(input));
        (head, input) = peek(Box::new(decoder))?;
    }

    if ARCHIVE_SIGNATURES.iter().any(|prefix| head.starts_with(prefix)) && protocol == "pgsql" {
        return Ok(DumpFile::Archive(input));
    }

    let (head, input) = peek(encoding::decode(&head, input)?)?;
    match other_format(&head, protocol) {
        None => Ok(DumpFile::Sql(input)),
        Some(description) => Err(io::Error::other(format!("this file is {description}"))),
    }
}

/// The format of a file that is not SQL for this kind of database.
fn other_format(head: &[u8], protocol: &str) -> Option<String> {
    if let Some((_, name)) = COMPRESSED_SIGNATURES.iter().find(|(prefix, _)| head.starts_with(prefix)) {
        return Some(format!("compressed with {name}: unpack it first"));
    }

    let text = String::from_utf8_lossy(head);
    let text = text.trim_start();
    let lowercase = text.to_ascii_lowercase();
    if let Some((_, description)) = NON_SQL_SIGNATURES.iter().find(|(prefix, _)| lowercase.starts_with(prefix)) {
        return Some((*description).to_owned());
    }

    // MySQL would take the whole file for a comment, and import nothing.
    let first_line = text.lines().next().unwrap_or_default();
    if first_line.starts_with(['-', '#']) && first_line.trim_end().contains('\r') {
        return Some("text whose lines end with `\\r`: save it with `\\n`".to_owned());
    }

    let has_line = |prefix: &str| text.lines().take(DUMP_LINES).any(|line| line.starts_with(prefix));
    match DUMP_HEADERS.iter().find(|(prefix, _)| has_line(prefix)) {
        Some((_, "mysql")) if protocol == "pgsql" => {
            Some("a dump of MySQL, but the database is PostgreSQL: pgloader can convert it".to_owned())
        }
        Some((_, "pgsql")) if protocol == "mysql" => Some("a dump of PostgreSQL, but the database is MySQL".to_owned()),
        _ => is_table(text).then(|| "a table such as CSV: import it with a program of your application".to_owned()),
    }
}

/// True if the first two lines have the same number of cells, and the first cell is a single word. In SQL, a space
/// follows that word.
fn is_table(text: &str) -> bool {
    let mut lines = text.lines();
    let (Some(first), Some(second)) = (lines.next(), lines.next()) else {
        return false;
    };
    let Some(end) = first.find([',', ';']) else {
        return false;
    };

    let (cell, rest) = first.split_at(end);
    let separator = &rest[..1];
    let is_word = !cell.trim_matches('"').contains(|letter: char| !letter.is_alphanumeric() && letter != '_');
    is_word && rest.len() > 1 && first.matches(separator).count() == second.matches(separator).count()
}

/// Returns the beginning of a file, and a reader for all of it.
pub(super) fn peek(mut file: Box<dyn Read + Send>) -> io::Result<(Vec<u8>, Box<dyn Read + Send>)> {
    let mut head = Vec::new();
    file.by_ref()
        .take(PEEK_BYTES)
        .read_to_end(&mut head)
        .map_err(|error| io::Error::other(format!("could not read the input: {error}")))?;
    let reader = Cursor::new(head.clone()).chain(file);
    Ok((head, Box::new(reader)))
}

#[cfg(test)]
mod tests {
    use std::io::Write as _;

    use flate2::Compression;
    use flate2::write::GzEncoder;

    use super::*;

    fn read(file: &[u8], protocol: &str) -> Result<String, String> {
        let input = open(Cursor::new(file.to_vec()), protocol).map_err(|error| error.to_string())?;
        let DumpFile::Sql(mut sql) = input else {
            return Err("an archive".to_owned());
        };

        let mut text = String::new();
        sql.read_to_string(&mut text).map_err(|error| error.to_string())?;
        Ok(text)
    }

    fn utf_16(text: &str, bytes: fn(u16) -> [u8; 2]) -> Vec<u8> {
        text.encode_utf16().flat_map(bytes).collect()
    }

    #[test]
    fn dumps_with_a_byte_order_mark_or_windows_line_endings_are_read() {
        // The text is longer than what is decoded at once, with a surrogate pair across the border.
        let dump = format!("-- Müller\nINSERT INTO a VALUES ('{}');\n", "🙂x".repeat(30_000));
        let with_bom = format!("\u{feff}{dump}");
        let mut packed = GzEncoder::new(Vec::new(), Compression::fast());
        packed.write_all(with_bom.as_bytes()).unwrap();
        let files = [
            dump.clone().into_bytes(),
            with_bom.clone().into_bytes(),
            packed.finish().unwrap(),
            utf_16(&with_bom, u16::to_le_bytes),
            utf_16(&with_bom, u16::to_be_bytes),
        ];

        for (number, file) in files.iter().enumerate() {
            assert!(read(file, "pgsql").as_ref() == Ok(&dump), "file {number}");
        }

        let windows = dump.replace('\n', "\r\n");
        assert_eq!(read(windows.as_bytes(), "pgsql"), Ok(windows), "strings keep their line ends");
    }

    #[test]
    fn malformed_utf_16_is_refused_with_its_line() {
        let start = utf_16(&format!("\u{feff}{}SELECT '", "SELECT 1;\n".repeat(5_000)), u16::to_le_bytes);

        for end in [&b"\0\xd8'\0"[..], b"'"] {
            let reason = read(&[&start, end].concat(), "pgsql").unwrap_err();

            assert!(reason.contains("line 5001 is not valid UTF-16"), "{reason}");
        }
    }

    #[test]
    fn bytes_of_other_dumps_are_passed_on_unchanged() {
        let dump = b"SET NAMES latin1;\nINSERT INTO a VALUES ('M\xfcller', _binary '\xff\xfe\r');\n";

        for mark in [&b""[..], b"\xef\xbb\xbf"] {
            let Ok(DumpFile::Sql(mut sql)) = open(Cursor::new([mark, dump].concat()), "mysql") else {
                panic!("the dump is not taken for SQL");
            };
            let mut bytes = Vec::new();
            sql.read_to_end(&mut bytes).unwrap();

            assert_eq!(bytes, dump);
        }
    }

    #[test]
    fn files_that_are_not_dumps_are_reported() {
        let reason = |file: &[u8]| read(file, "pgsql").unwrap_err();
        assert_eq!(reason(b"\xfd7zXZ\0\0"), "this file is compressed with xz: unpack it first");
        assert_eq!(reason(b"PK\x03\x04.."), "this file is compressed with zip: unpack it first");
        assert!(reason(b"SQLite format 3\0").contains("SQLite"));
        assert!(reason(b"-- A dump\rSELECT 1;\r").contains("lines end with"));
        assert!(reason(b"REDIS0011").contains("Redis"));
        assert!(reason(b"\n<!DOCTYPE html><html>").contains("HTML"));
        assert!(reason(b"id;name\n1;a\n").contains("CSV"));
        assert!(reason(b"\"id\",\"name\"\n1,a\n").contains("CSV"));
        assert!(reason(b"-- MySQL dump 10.13\n").contains("of MySQL"));
        assert!(read(b"PGDMP...", "mysql").unwrap_err().contains("of PostgreSQL"));
        assert_eq!(reason(b"PGDMP..."), "an archive");
        for sql in ["BEGIN;\nCOMMIT;\n", "SELECT\t1,\n\t2;\n", "insert into a values (1, 2);\nselect 1, 2;"] {
            assert_eq!(read(sql.as_bytes(), "mysql").as_deref(), Ok(sql));
        }
    }
}
