//! The settings needed to restore a cluster from its bucket, in `.env` format.

use std::collections::BTreeMap;

use common::api::buckets::Bucket;
use common::secret::Secret;
use node::dotenv;

use crate::commands::login::Secrets;
use crate::error::{CommandError, CommandResult, code};

/// The size limit of a file with the lines. The lines take a few hundred bytes, and people add notes.
pub const LINES_MAX_BYTES: u64 = 64 * 1024;
const NAMES: [&str; 7] = ["BUCKET", "ENDPOINT", "REGION", "ACCESS_KEY", "SECRET_KEY", "CLUSTER", "PASSPHRASE"];

/// Everything that a restore needs.
#[derive(Debug)]
pub struct RestoreLines {
    /// The bucket, with its keys.
    pub bucket: Bucket,
    /// The ID of the cluster.
    pub cluster: String,
    /// None if the user must be asked for it.
    pub passphrase: Option<Secret>,
}

impl RestoreLines {
    /// Reads the lines in the forms in which people save them. Asks for the bucket's secret key if it is left out.
    pub fn parse(bytes: &[u8], action: &str) -> CommandResult<Self> {
        let refuse = |reason: String| {
            CommandError::new(
                code::FILE,
                action,
                format!("it is neither a backup nor the lines of `pm cluster bucket`: {reason}"),
            )
            .next("if you have compressed a backup, unpack it first")
        };

        let text = common::text::decode(bytes).map_err(|error| refuse(error.to_string()))?;
        let text = without_notes(&text);
        if text.lines().any(is_cut_passphrase) {
            let reason = "`PASSPHRASE` has a space before a `#`, which begins a comment".to_owned();
            return Err(CommandError::new(code::FILE, action, reason)
                .next("put the passphrase in quotes, or leave it empty to be asked for it"));
        }

        let parsed = dotenv::parse(&text).map_err(|error| refuse(error.to_string()))?;
        let values: BTreeMap<String, String> =
            parsed.variables.into_iter().map(|(name, value)| (name.as_str().to_ascii_uppercase(), value)).collect();

        let optional = |name: &str| values.get(name).filter(|value| !value.is_empty()).cloned();
        let required = |name: &str| optional(name).ok_or_else(|| refuse(format!("`{name}` is missing")));
        let url = required("BUCKET")?;
        let access_key = required("ACCESS_KEY")?;
        let cluster = required("CLUSTER")?;
        let secret = match optional("SECRET_KEY") {
            Some(secret) => Secret::new(secret),
            None => Secrets::new(action).ask(&format!("Secret key of {access_key}"))?,
        };

        Ok(Self {
            bucket: Bucket { url, endpoint: optional("ENDPOINT"), region: optional("REGION"), access_key, secret },
            cluster,
            passphrase: optional("PASSPHRASE").map(Secret::new),
        })
    }

    /// The text, with its secrets.
    pub(crate) fn reveal(&self) -> String {
        let Bucket { url, endpoint, region, access_key, secret } = &self.bucket;
        let lines = [
            ("BUCKET", Some(url.as_str())),
            ("ENDPOINT", endpoint.as_deref()),
            ("REGION", region.as_deref()),
            ("ACCESS_KEY", Some(access_key.as_str())),
            ("SECRET_KEY", Some(secret.reveal())),
            ("CLUSTER", Some(self.cluster.as_str())),
            ("PASSPHRASE", Some(self.passphrase.as_ref().map_or("", Secret::reveal))),
        ];
        dotenv::write(lines.into_iter().filter_map(|(name, value)| Some((name, value?))))
    }
}

/// True for a line with an unquoted passphrase whose end would be taken for a comment.
fn is_cut_passphrase(line: &str) -> bool {
    let Some((name, value)) = line.split_once('=') else {
        return false;
    };
    let is_passphrase = name.trim().trim_start_matches("export ").eq_ignore_ascii_case("PASSPHRASE");

    let value = value.trim_start();
    let is_unquoted = !value.starts_with(['\'', '"', '`', '#']);
    is_passphrase && is_unquoted && (value.contains(" #") || value.contains("\t#"))
}

/// The lines without the rest of the command's output, which may be JSON, and without the notes that people add.
fn without_notes(text: &str) -> String {
    if let Ok(output) = serde_json::from_str::<serde_json::Value>(text) {
        return output["restore_lines"].as_str().unwrap_or(text).to_owned();
    }
    // A clean file may have further variables, or values of several lines.
    if dotenv::parse(text).is_ok() {
        return text.to_owned();
    }

    let is_setting = |line: &str| {
        let name = line.split_once('=').map_or("", |(name, _)| name.trim().trim_start_matches("export "));
        NAMES.iter().any(|expected| expected.eq_ignore_ascii_case(name))
    };
    let text = text.replace("\r\n", "\n");
    let lines = text.split(['\n', '\r']).map(|line| if is_setting(line) { line } else { "" });
    Vec::from_iter(lines).join("\n")
}

#[cfg(test)]
mod tests {
    use super::*;

    /// G13
    #[test]
    fn pasted_passphrase_is_not_silently_cut_at_a_hash() {
        let parse = |passphrase: &str| {
            let text = format!("BUCKET=s3://one\nACCESS_KEY=me\nSECRET_KEY=a\nCLUSTER=c1\nPASSPHRASE={passphrase}\n");
            RestoreLines::parse(text.as_bytes(), "read")
        };

        let error = parse("our #1 phrase").unwrap_err();

        assert!(error.reason.contains("begins a comment"), "{}", error.reason);
        assert_eq!(parse("'our #1 phrase' # note").unwrap().passphrase.unwrap().reveal(), "our #1 phrase");
        assert_eq!(parse("our#1 phrase").unwrap().passphrase.unwrap().reveal(), "our#1 phrase");
        assert!(parse(" # in the safe").unwrap().passphrase.is_none());
    }

    #[test]
    fn lines_are_read_as_people_save_them() {
        let text =
            "BUCKET=s3://backups/one\nACCESS_KEY=me\nSECRET_KEY=a/b+c\nCLUSTER=c1\nPASSPHRASE=\"it's #1, é $HOME\"\n";
        let lines = RestoreLines::parse(text.as_bytes(), "read").unwrap();
        assert_eq!(lines.passphrase.as_ref().unwrap().reveal(), "it's #1, é $HOME");
        let printed = lines.reveal();
        let utf16: Vec<u8> = format!("\u{feff}{printed}").encode_utf16().flat_map(u16::to_le_bytes).collect();

        for saved in [
            printed.replace('\n', "\r\n").into_bytes(),
            format!("# Our cluster\n\n  {}", printed.replace('\n', "\n  ")).into_bytes(),
            printed.replace("BUCKET=", "bucket = ").into_bytes(),
            utf16,
            // S7
            format!("Backups are kept in s3://backups/one.\n\nKeep these lines.\n\n{printed}Bucket: it's Ada's")
                .into_bytes(),
            serde_json::json!({ "url": "s3://backups/one", "restore_lines": printed }).to_string().into_bytes(),
        ] {
            assert_eq!(RestoreLines::parse(&saved, "read").unwrap().reveal(), printed);
        }
        assert!(!format!("{lines:?}").contains("a/b+c"));
        let error = RestoreLines::parse(printed.replace("CLUSTER", "OTHER").as_bytes(), "read").unwrap_err();
        assert!(error.reason.contains("`CLUSTER` is missing"), "{}", error.reason);
    }
}
