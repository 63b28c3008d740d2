//! Files that are recognized, and ordinary files that resemble them.

use std::io::Write as _;

use bzip2::write::BzEncoder;
use flate2::write::{DeflateEncoder, GzEncoder};
use flate2::{Compression, GzBuilder};

use super::SensitiveContent::{self, Backup, Credentials, Database, Dump, PrivateKey};
use crate::PULLED_HEADER;

const KEY: &str = "-----BEGIN PRIVATE KEY-----\nAAAA\n-----END PRIVATE KEY-----\n";
const CERTIFICATE: &str = "-----BEGIN CERTIFICATE-----\nAAAA\n-----END CERTIFICATE-----\n";
const DUMP: &str = "--\n-- PostgreSQL database dump\n--\n";
const LINES: &str = "BUCKET=s3://backups\nACCESS_KEY=name\nSECRET_KEY=abc\nCLUSTER=b220\nPASSPHRASE=\n";
/// `DUMP` after `xz -9`, which declares a dictionary of 64 MiB.
const XZ_DUMP: &[u8] =
    b"\xfd\x37\x7a\x58\x5a\x00\x00\x04\xe6\xd6\xb4\x46\x02\x00\x21\x01\x1c\x00\x00\x00\x10\xcf\x58\xcc\x01\x00\
    \x21\x2d\x2d\x0a\x2d\x2d\x20\x50\x6f\x73\x74\x67\x72\x65\x53\x51\x4c\x20\x64\x61\x74\x61\x62\x61\x73\x65\
    \x20\x64\x75\x6d\x70\x0a\x2d\x2d\x0a\x00\x00\x00\xfc\x81\x42\x20\xd7\x63\xc9\x21\x00\x01\x3a\x22\xb6\x2a\
    \x4f\xd0\x1f\xb6\xf3\x7d\x01\x00\x00\x00\x00\x04\x59\x5a";

fn recognize(name: &str, bytes: &[u8]) -> Option<SensitiveContent> {
    SensitiveContent::recognize(name, bytes).unwrap()
}

fn gzip(bytes: &[u8]) -> Vec<u8> {
    let mut encoder = GzEncoder::new(Vec::new(), Compression::fast());
    encoder.write_all(bytes).unwrap();
    encoder.finish().unwrap()
}

fn bzip(bytes: &[u8]) -> Vec<u8> {
    let mut encoder = BzEncoder::new(Vec::new(), bzip2::Compression::best());
    encoder.write_all(bytes).unwrap();
    encoder.finish().unwrap()
}

fn tar_of(name: &str, bytes: &[u8]) -> Vec<u8> {
    let mut archive = tar::Builder::new(Vec::new());
    let mut header = tar::Header::new_gnu();
    header.set_size(bytes.len() as u64);
    archive.append_data(&mut header, name, bytes).unwrap();
    archive.into_inner().unwrap()
}

/// The beginning of a zip archive with a file `a`.
fn zip_of(bytes: &[u8]) -> Vec<u8> {
    let mut header = b"PK\x03\x04\x14\0\0\0\x08\0".to_vec();
    header.extend([0; 16]);
    header.extend(b"\x01\0\0\0a");
    let mut encoder = DeflateEncoder::new(header, Compression::fast());
    encoder.write_all(bytes).unwrap();
    encoder.finish().unwrap()
}

#[test]
fn secrets_and_data_are_recognized_under_any_name_and_compression() {
    let samples: [(Vec<u8>, SensitiveContent); 14] = [
        (KEY.into(), PrivateKey),
        (format!("{CERTIFICATE}{KEY}").into(), PrivateKey),
        (b"\x30\x2e\x02\x01\x00\x30\x05".to_vec(), PrivateKey),
        ("# created: today\nAGE-SECRET-KEY-1ABC\n".into(), PrivateKey),
        ("SQLite format 3\0".into(), Database),
        (DUMP.into(), Dump),
        (format!("SELECT pg_catalog.set_config('search_path', 'a', false);\n{DUMP}").into(), Dump),
        (format!("SET paasmaker.owner = shop;\n{DUMP}").into(), Dump),
        ("/*M!999999\\- enable the sandbox mode */\n-- MariaDB dump 10.19\n".into(), Dump),
        ("*2\r\n$6\r\nSELECT\r\n$1\r\n0\r\n".into(), Dump),
        ("age-encryption.org/v1\n".into(), Backup),
        (format!("{PULLED_HEADER}A=1\n").into(), Credentials),
        (format!("Keep these lines.\n\n{LINES}").into(), Credentials),
        (format!("\u{feff}{LINES}").encode_utf16().flat_map(u16::to_le_bytes).collect(), Credentials),
    ];

    for (bytes, expected) in samples {
        let zstd = zstd::encode_all(bytes.as_slice(), 1).unwrap();
        let archive = gzip(&tar_of("a", &bytes));
        for (index, form) in [&bytes, &gzip(&bytes), &zstd, &archive, &zip_of(&bytes)].into_iter().enumerate() {
            assert_eq!(recognize("file.txt", form), Some(expected), "{index}: {}", bytes.escape_ascii());
        }
    }
}

#[test]
fn xz_and_bzip2_are_judged_by_their_content() {
    assert_eq!(recognize("a", XZ_DUMP), Some(Dump));
    assert_eq!(recognize("a", &XZ_DUMP[..20]), None);
    assert_eq!(recognize("a", &bzip(KEY.as_bytes())), Some(PrivateKey));
    assert_eq!(recognize("a", &bzip(&tar_of("b", DUMP.as_bytes()))), Some(Dump));
    assert_eq!(recognize("a", &bzip(CERTIFICATE.as_bytes())), None);
    assert_eq!(recognize("a", b"BZh is how bzip2 begins"), None);
}

#[test]
fn pages_that_quote_a_key_or_a_dump_are_ordinary() {
    for (name, text) in [
        ("keys.html", format!("<pre>\n{KEY}{DUMP}{LINES}</pre>")),
        ("keys.md", format!("# Keys\n\n{KEY}")),
        ("shop.sql.md", format!("# Dumps\n\n```\n{DUMP}INSERT INTO a VALUES (1);\n{LINES}```")),
        ("parser.js", format!("const sample = `\n{KEY}`;")),
        ("site.css", "/*! a license */\nbody {}".to_owned()),
        ("schema.sql", "CREATE TABLE a (b int);\n".to_owned()),
        ("chain.pem", CERTIFICATE.to_owned()),
        ("empty", String::new()),
    ] {
        let bytes = text.as_bytes();
        for form in [bytes.to_vec(), gzip(bytes), gzip(&tar_of(name, bytes)), zip_of(bytes)] {
            assert_eq!(recognize(name, &form), None, "{name}");
        }
    }
}

#[test]
fn name_decides_where_the_content_is_ambiguous() {
    let rows = b"CREATE TABLE a (b int);\nINSERT INTO a VALUES (1);\n";

    assert_eq!(recognize("shop.sql", rows), Some(Dump));
    assert_eq!(recognize("lesson.txt", rows), None);
    assert_eq!(recognize("shop.sql.xz", b"\xfd7zXZ\0"), Some(Dump));
    assert_eq!(recognize("source.tar.xz", b"\xfd7zXZ\0"), None);
}

#[test]
fn backups_of_clusters_and_directories_differ_from_other_archives() {
    let mut exported = tar_of("ab", b"");
    exported[..2].copy_from_slice(b"./");
    exported[156] = b'x';
    let mut by_gzip = GzBuilder::new().operating_system(3).write(Vec::new(), Compression::fast());
    by_gzip.write_all(&exported).unwrap();

    assert_eq!(recognize("a", &tar_of("cluster.json", b"{}")), Some(Backup));
    assert_eq!(recognize("a", &gzip(&exported)), Some(Backup));
    assert_eq!(recognize("a", &by_gzip.finish().unwrap()), None);
}

#[test]
fn truncated_file_is_judged_by_what_it_has() {
    let compressed = gzip(DUMP.repeat(1000).as_bytes());

    assert_eq!(recognize("a", &compressed[..compressed.len() - 8]), Some(Dump));
    assert_eq!(recognize("a", &compressed[..4]), None);
    assert_eq!(recognize("a", b"PK\x03\x04"), None);
}
