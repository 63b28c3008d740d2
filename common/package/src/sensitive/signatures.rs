//! The beginnings of files with secrets or data.
//!
//! A text must begin as a key or a dump does, so that a page or a script that only quotes a key or SQL is not affected.

use common::manifest::service::POSTGRES_BACKUP_START;

use super::{BZIP2_MAGIC, SensitiveContent, XZ_MAGIC};
use crate::contents::PULLED_HEADER;

/// The first bytes of formats that need no further evidence.
const MAGICS: [(&[u8], SensitiveContent); 15] = [
    (b"SQLite format 3\0", SensitiveContent::Database),
    // SQLite's write-ahead log in both byte orders, and its rollback journal.
    (b"\x37\x7f\x06\x82", SensitiveContent::Database),
    (b"\x37\x7f\x06\x83", SensitiveContent::Database),
    (b"\xd9\xd5\x05\xf9\x20\xa1\x63\xd7", SensitiveContent::Database),
    (b"PGDMP\x01", SensitiveContent::Dump),
    // Snapshots of Redis and Valkey, and the commands of an export.
    (b"REDIS00", SensitiveContent::Dump),
    (b"VALKEY0", SensitiveContent::Dump),
    (b"*2\r\n$6\r\nSELECT\r\n", SensitiveContent::Dump),
    (b"*6\r\n$7\r\nRESTORE\r\n", SensitiveContent::Dump),
    (b"*4\r\n$8\r\nFUNCTION\r\n", SensitiveContent::Dump),
    // An archive of `mongodump`.
    (b"\x6d\xe2\x99\x81", SensitiveContent::Dump),
    (b"age-encryption.org/v1\n", SensitiveContent::Backup),
    (b"PuTTY-User-Key-File-", SensitiveContent::PrivateKey),
    // Java's two formats of key stores.
    (b"\xfe\xed\xfe\xed", SensitiveContent::PrivateKey),
    (b"\xce\xce\xce\xce\0\0\0", SensitiveContent::PrivateKey),
];

/// The first bytes of xz, bzip2, lz4 and 7-Zip. They are not always decoded, so the file's name counts too.
const OPAQUE_MAGICS: [&[u8]; 4] = [XZ_MAGIC, BZIP2_MAGIC, b"\x04\x22\x4d\x18", b"7z\xbc\xaf\x27\x1c"];
const DUMP_EXTENSIONS: [&str; 5] = ["sql", "dump", "rdb", "sqlite", "sqlite3"];
const KEY_EXTENSIONS: [&str; 2] = ["pem", "key"];

/// The first lines of dumps that do not begin with a comment.
const DUMP_STARTS: [&str; 7] = [
    POSTGRES_BACKUP_START,
    "SET @paasmaker_mode = ",
    "/*!400",
    "/*!401",
    "/*!999999",
    "/*M!999999",
    "PRAGMA foreign_keys=OFF;\nBEGIN TRANSACTION;",
];

/// The comments with which programs identify their dumps.
const DUMP_COMMENTS: [&str; 5] =
    ["-- PostgreSQL database ", "-- MySQL dump ", "-- MariaDB dump ", "-- phpMyAdmin SQL Dump", "-- Adminer "];

/// The beginnings of lines that may precede such a comment.
const DUMP_PREAMBLE: [&str; 5] = ["--", "/*!", "\\restrict ", "SET ", "SELECT pg_catalog."];

/// The length of the shortest text that is taken for a token.
const TOKEN_MIN_BYTES: usize = 32;

/// Recognizes a file by its first bytes, which are not compressed by gzip or zstd.
pub(super) fn recognize(name: &str, head: &[u8]) -> Option<SensitiveContent> {
    if let Some((_, content)) = MAGICS.iter().find(|(magic, _)| head.starts_with(magic)) {
        return Some(*content);
    }
    if is_binary_key(head) {
        return Some(SensitiveContent::PrivateKey);
    }

    let is_opaque = OPAQUE_MAGICS.iter().any(|magic| head.starts_with(magic));
    if is_opaque && has_extension(name, &DUMP_EXTENSIONS) {
        return Some(SensitiveContent::Dump);
    }
    if is_opaque && has_extension(name, &KEY_EXTENSIONS) {
        return Some(SensitiveContent::PrivateKey);
    }

    // PowerShell writes redirected output as UTF-16.
    let decoded = common::text::decode_lossy(head);
    let text = decoded.trim_start();
    if text.starts_with('<') {
        None
    } else if is_text_key(name, text) {
        Some(SensitiveContent::PrivateKey)
    } else if is_dump(name, text) {
        Some(SensitiveContent::Dump)
    } else if has_credentials(text) {
        Some(SensitiveContent::Credentials)
    } else {
        None
    }
}

/// True if a name has one of these extensions, also before others, as in `shop.sql.xz`. A page about such a file, as
/// in `shop.sql.md`, does not count.
fn has_extension(path: &str, extensions: &[&str]) -> bool {
    let name = path.rsplit('/').next().unwrap_or(path).to_ascii_lowercase();
    let is_page = [".md", ".html", ".js"].iter().any(|ending| name.ends_with(ending));
    !is_page && name.split('.').skip(1).any(|extension| extensions.contains(&extension))
}

/// True for a private key in DER. It is a sequence that begins with a version, unlike a certificate or a public key.
fn is_binary_key(head: &[u8]) -> bool {
    let ([0x30, 0x82, _, _, fields @ ..] | [0x30, 0x81, _, fields @ ..] | [0x30, 0x20..=0x7f, fields @ ..]) = head
    else {
        return false;
    };

    // In this order: PKCS #1 or #8, an elliptic curve key, and PKCS #12.
    matches!(fields, [2, 1, 0, 2 | 0x30, ..] | [2, 1, 1, 4, ..] | [2, 1, 3, 0x30, 0x80..=0x83, ..])
}

fn is_text_key(name: &str, text: &str) -> bool {
    // Cloud providers issue the keys of service accounts as JSON.
    if text.starts_with('{') {
        return json_text(text, "\"private_key\"").is_some_and(|key| key.starts_with("-----BEGIN ") && key.len() > 100);
    }

    let first_statement = text.lines().find(|line| !line.is_empty() && !line.starts_with('#'));
    if first_statement.is_some_and(|line| line.starts_with("AGE-SECRET-KEY-1")) {
        return true;
    }

    let begins_as_pem = ["-----BEGIN ", "Bag Attributes", "Private-Key: "].iter().any(|start| text.starts_with(start));
    let begins_key = |line: &str| line.starts_with("-----BEGIN ") && line.contains("PRIVATE KEY");
    (begins_as_pem || has_extension(name, &KEY_EXTENSIONS)) && text.lines().any(begins_key)
}

fn is_dump(name: &str, text: &str) -> bool {
    let starts_with_any = |line: &str, starts: &[&str]| starts.iter().any(|start| line.starts_with(start));
    if starts_with_any(text, &DUMP_STARTS) {
        return true;
    }

    let has_dump_comment = text
        .lines()
        .take_while(|line| line.is_empty() || starts_with_any(line, &DUMP_PREAMBLE))
        .any(|line| starts_with_any(line, &DUMP_COMMENTS));
    // Other programs do not identify their dumps, but those have rows.
    let adds_rows = |line: &str| line.contains("INSERT INTO ") || line.ends_with(" FROM stdin;");
    has_dump_comment || (has_extension(name, &["sql"]) && text.lines().any(adds_rows))
}

/// True for the file of `pm env pull`, the lines of `pm cluster bucket`, a token, and the file with the logins of `pm`.
fn has_credentials(text: &str) -> bool {
    if text.starts_with('{') {
        let has_lines = json_text(text, "\"restore_lines\"").is_some_and(|lines| lines.starts_with("BUCKET="));
        let has_token = ["\"token\"", "\"secret\""].iter().any(|key| json_text(text, key).is_some_and(is_token));
        return has_lines || has_token;
    }

    text.starts_with(PULLED_HEADER.trim_end()) || is_token(text.trim_end()) || has_restore_lines(text)
}

fn is_token(text: &str) -> bool {
    text.starts_with("pm_") && text.len() >= TOKEN_MIN_BYTES && common::text::is_alphanumeric_or(text, "_-")
}

/// People add notes to these lines, so they may be anywhere. A manual has them in a block of code, or without secrets.
fn has_restore_lines(text: &str) -> bool {
    let has_value = |name: &str| {
        text.lines()
            .take_while(|line| !line.starts_with("```"))
            .filter_map(|line| line.trim_start_matches("export ").strip_prefix(name))
            .any(|value| value.contains(char::is_alphanumeric))
    };
    has_value("CLUSTER=") && has_value("BUCKET=") && (has_value("SECRET_KEY=") || has_value("PASSPHRASE="))
}

/// The first string with this quoted key. The text is not parsed, because it may be only the beginning of a file.
fn json_text<'a>(text: &'a str, key: &str) -> Option<&'a str> {
    let (_, rest) = text.split_once(key)?;
    rest.trim_start().strip_prefix(':')?.trim_start().strip_prefix('"')?.split('"').next()
}
