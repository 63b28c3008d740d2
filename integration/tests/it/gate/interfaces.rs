//! The verbs, flags and manifest keys of the last release still exist.

use std::collections::{BTreeMap, BTreeSet};

use anyhow::{Context as _, Result};
use integration::{PmOutput, Released};
use serde_json::Value;

#[tokio::test]
async fn every_released_verb_and_flag_is_still_there() -> Result<()> {
    let text = Released::SEVENTH.text("cli.txt")?;
    let mut flags: BTreeMap<&str, Vec<&str>> = BTreeMap::new();
    // The other lines describe the arguments that come after the flags.
    for line in text.lines().filter(|line| line.starts_with("pm")) {
        let (verb, flag) = line.rsplit_once(" --").context("a line has a flag")?;
        flags.entry(verb).or_default().push(flag);
    }
    assert!(flags.len() > 100, "{}", flags.len());
    let home = tempfile::tempdir()?;

    for (verb, flags) in flags {
        let arguments: Vec<&str> = verb.split(' ').skip(1).chain(["--help"]).collect();
        let help = PmOutput::of(home.path(), &arguments).await?.success()?;
        let words: BTreeSet<&str> = help
            .stdout
            .split(|letter: char| !letter.is_ascii_alphanumeric() && letter != '-')
            .filter_map(|word| word.strip_prefix("--"))
            .collect();
        for flag in flags {
            assert!(words.contains(flag), "`{verb} --{flag}` is gone");
        }
    }
    Ok(())
}

#[tokio::test]
async fn every_released_key_of_a_manifest_is_still_there() -> Result<()> {
    let text = Released::SEVENTH.text("manifest.schema.json")?;
    let home = tempfile::tempdir()?;
    let current_schema = PmOutput::of(home.path(), &["validate", "--schema"]).await?;

    let released = keys(&serde_json::from_str(&text)?);
    let offered = keys(&current_schema.success()?.json()?);

    assert!(released.len() > 60, "{released:#?}");
    let missing: Vec<&String> = released.difference(&offered).collect();
    assert!(missing.is_empty(), "{missing:#?}");
    Ok(())
}

/// Every key that a schema names, as a path within the schema.
fn keys(schema: &Value) -> BTreeSet<String> {
    let mut paths = BTreeSet::new();
    collect("", schema, &mut paths);
    paths
}

fn collect(path: &str, schema: &Value, paths: &mut BTreeSet<String>) {
    match schema {
        Value::Object(entries) => {
            for (name, value) in entries {
                let path = format!("{path}/{name}");
                collect(&path, value, paths);
                if name == "properties"
                    && let Value::Object(keys) = value
                {
                    paths.extend(keys.keys().map(|key| format!("{path}/{key}")));
                }
            }
        }
        Value::Array(values) => {
            for (position, value) in values.iter().enumerate() {
                collect(&format!("{path}/{position}"), value, paths);
            }
        }
        _ => {}
    }
}
