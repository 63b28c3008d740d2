//! The configuration of Knex or Sequelize, which has an entry for each environment.
//!
//! Most projects fill in only `development`, with their own machine's database. In its copy of the file, the build
//! makes that the entry for production, and points it at the cluster's database.

use common::launch::quoted;
use common::pattern::pattern;

use super::variables::is_remote;
use super::{Storage, Survey};
use crate::draft::{Command, Draft};
use crate::evidence::code::{File, literals};

/// Finds the configuration file, unless it has production settings that must be preserved.
pub(super) fn find<'a>(survey: &'a Survey<'_>, draft: &Draft) -> Option<&'a File> {
    if !survey.packages.has("knex|sequelize") || draft.is_image() {
        return None;
    }

    let paths = pattern!(r"(^|/)(knexfile\.c?js|config/(config|database)\.(c?js|json))$");
    let is_adaptable = |file: &&File| {
        let production = file.text.split_once("production").unwrap_or_default().1;
        paths.is_match(&file.path)
            && pattern!(r"(?s)(^\s*\{|module\.exports\s*=\s*\{).*\bdevelopment\W?:.*\b(dialect|client)\W?:")
                .is_match(&file.text)
            && !production.contains("env")
            && !literals(&file.text).any(|text| is_remote(text) && !text.contains("sqlite"))
    };
    survey.code.0.iter().find(is_adaptable)
}

/// Adds the command that completes the file.
pub(super) fn adapt(file: &File, storage: Storage, draft: &mut Draft) {
    let address = match storage {
        Storage::Service(_) => r#"connection: process.env.DATABASE_URL, use_env_variable: "DATABASE_URL""#,
        Storage::Files | Storage::Elsewhere if file.text.contains("production") => return,
        Storage::Files | Storage::Elsewhere => "",
    };

    let path = quoted(&file.path);
    let command = if file.path.ends_with(".json") {
        // A build must not store the URL.
        let address = address.split_once(", ").unwrap_or_default().1;
        format!(
            r#"node -e 'all = require(process.argv[1]); all.production = all.development = {{...all.development, {address}}}; fs.writeFileSync(process.argv[1], JSON.stringify(all))' ./{path}"#
        )
    } else {
        format!(
            "printf '\\n;module.exports.production = module.exports.development = {{...module.exports.development, \
             {address}}}' >> {path}"
        )
    };

    let summary = "its entry for development is used, with the cluster's database";
    draft.prepare.push(Command::script(command, &file.path, summary));
}
