//! `pm app validate`: checks a manifest without a cluster, and shows when its crons will run.
//!
//! It also says what `pm deploy` would refuse, as far as this release of `pm` knows. That does not make the manifest
//! invalid: nodes of a later release may support more.

use std::path::{Path, PathBuf};

use clap::{Args, ValueHint};
use common::application::{CronSpec, InstanceTypeSpec, RuntimeSpec, VersionSpec};
use common::manifest::runtime::SHELL;
use common::plan::PlanItemKind;
use common::time::Timestamp;
use common::version_checks::{built_in_runtimes, check_spec};
use serde::Serialize;

use crate::error::{CommandError, CommandResult};
use crate::projects::manifest::{self, Manifest};
use crate::projects::source::Source;
use crate::terminal::output::Output;
use crate::terminal::value;

/// Arguments of `pm app validate`.
#[derive(Debug, Args)]
pub(crate) struct ValidateArguments {
    /// The manifest, or the directory that has a manifest.yml.
    #[arg(default_value = ".", value_parser = value::path(), value_hint = ValueHint::AnyPath)]
    directory: PathBuf,
    /// Print the JSON Schema of manifests instead, for editors.
    #[arg(long)]
    pub(crate) schema: bool,
}

const ACTION: &str = "validate the manifest";

/// The number of future runs that are shown for each cron.
const SHOWN_RUN_COUNT: usize = 5;

/// The next runs of a cron, in its time zone.
#[derive(Debug, Serialize)]
struct DueCron {
    instance_type: String,
    name: String,
    runspec: String,
    timezone: String,
    /// The next times in the format of RFC 3339, with the zone's offset.
    next: Vec<String>,
    /// The same times, formatted for people.
    #[serde(skip)]
    next_for_people: Vec<String>,
}

/// Checks a manifest, or prints the schema of manifests.
pub(crate) fn run(arguments: &ValidateArguments, output: Output) -> CommandResult {
    if arguments.schema {
        return output.result(&common::manifest::schema(), |schema| format!("{schema:#}"));
    }
    check(&arguments.directory, output)
}

/// Checks the archive or manifest on standard input, for SSH sessions.
pub(crate) fn check_stdin(output: Output) -> CommandResult {
    let source = Source::project_from_stdin("app")?;
    // Keeps the temporary directory out of messages.
    std::env::set_current_dir(&source.directory).map_err(|error| CommandError::file(ACTION, &error))?;
    check(Path::new("."), output)
}

fn check(path: &Path, output: Output) -> CommandResult {
    let manifest = manifest::read(ACTION, path, None)?;
    let spec = &manifest.checked.spec;
    let crons = due_crons(&spec.instance_types, crate::system::now());
    let mut refusals = refusals(spec);
    refusals.extend(packing_refusal(path));

    output.result(
        &serde_json::json!({
            "path": manifest.path,
            "application": spec.application,
            "instance_types": spec.instance_types.iter().map(|instance_type| &instance_type.name).collect::<Vec<_>>(),
            "crons": crons,
            "notices": manifest.checked.notices,
            "refusals": refusals,
        }),
        |_| human(&manifest, &crons, &refusals),
    )
}

/// The reasons why a cluster of this release would refuse `spec`.
fn refusals(spec: &VersionSpec) -> Vec<String> {
    let type_runtimes = spec.instance_types.iter().map(|instance_type| {
        let subject = format!("instance type `{}`", instance_type.name);
        (subject, &instance_type.runtime)
    });
    let build_runtimes = spec.prepare.iter().filter_map(|prepare| {
        let runtime = prepare.runtime.as_ref()?;
        Some(("`prepare`".to_owned(), runtime))
    });
    let is_offered = |runtime: &RuntimeSpec| {
        built_in_runtimes().any(|(name, version)| {
            // Only the nodes know what is installed on them.
            name == runtime.plugin.as_str() && version.is_none_or(|offered| offered == runtime.version)
        })
    };

    let names: Vec<String> =
        built_in_runtimes().map(|(name, version)| format!("{name} ({})", version.unwrap_or("as installed"))).collect();
    let not_offered =
        type_runtimes.chain(build_runtimes).filter(|(_, runtime)| !is_offered(runtime)).map(|(subject, runtime)| {
            format!(
                "{subject} asks for {} version {}, but nodes offer {}; \
                 to run any other program, use {SHELL} with a `launch_command`",
                runtime.plugin,
                runtime.version,
                names.join(", ")
            )
        });

    check_spec(spec).err().map(|rejection| rejection.to_string()).into_iter().chain(not_offered).collect()
}

/// Why the directory cannot be packed. `None` if it can, or if a file was named.
fn packing_refusal(directory: &Path) -> Option<String> {
    if !directory.is_dir() {
        return None;
    }
    package::Contents::from_source(directory).err().map(|error| host::error_chain(&error))
}

fn human(manifest: &Manifest, crons: &[DueCron], refusals: &[String]) -> String {
    let application = &manifest.checked.spec.application;
    let mut text = format!("{}: application `{application}` is valid.\n", manifest.path.display());
    for reason in manifest.plan.iter().filter(|item| item.kind == PlanItemKind::Conclusion) {
        text.push_str(&format!("  {reason}\n"));
    }

    for cron in crons {
        text.push_str(&format!("cron {}/{}, {} in {}:\n", cron.instance_type, cron.name, cron.runspec, cron.timezone));
        if cron.next_for_people.is_empty() {
            text.push_str("  never again\n");
        }
        for time in &cron.next_for_people {
            text.push_str(&format!("  {time}\n"));
        }
    }

    for notice in &manifest.checked.notices {
        text.push_str(&manifest::notice_line(&manifest.path, notice));
        text.push('\n');
    }
    for refusal in refusals {
        text.push_str(&format!("`pm deploy` would refuse it: {refusal}\n"));
    }
    text
}

fn due_crons(instance_types: &[InstanceTypeSpec], now: Timestamp) -> Vec<DueCron> {
    instance_types
        .iter()
        .flat_map(|instance_type| instance_type.crons.iter().map(move |cron| (instance_type, cron)))
        .map(|(instance_type, cron)| {
            let times = next_times(cron, now);
            DueCron {
                instance_type: instance_type.name.to_string(),
                name: cron.name.to_string(),
                runspec: cron.runspec.to_string(),
                timezone: cron.timezone.to_string(),
                next: times.iter().map(|time| cron.timezone.rfc3339(*time)).collect(),
                next_for_people: times.iter().map(|time| cron.timezone.describe(*time)).collect(),
            }
        })
        .collect()
}

fn next_times(cron: &CronSpec, now: Timestamp) -> Vec<Timestamp> {
    let next = |after| cron.runspec.next_after(after, &cron.timezone);
    std::iter::successors(next(now), |previous| next(*previous)).take(SHOWN_RUN_COUNT).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn refused(instances: &str) -> Vec<String> {
        let text = format!("manifest: {{format: 1}}\napplication: {{name: a}}\n{instances}");
        refusals(&common::manifest::parse(&text).unwrap().spec)
    }

    #[test]
    fn validation_catches_manifests_that_a_deployment_would_refuse() {
        let runtime = |runtime: &str| refused(&format!("instances: [{{name: web, runtime: {{{runtime}}}}}]"));
        let fortran = runtime("plugin: paasmaker.runtime.fortran, version: 2023");
        assert_eq!(fortran.len(), 1);
        let expected = "instance type `web` asks for paasmaker.runtime.fortran version 2023, but nodes offer";
        assert!(fortran[0].starts_with(expected), "{}", fortran[0]);
        let shell = "plugin: paasmaker.runtime.shell, parameters: {launch_command: run}, version: ";
        assert_eq!(runtime(&format!("{shell}2")).len(), 1);
        assert_eq!(runtime(&format!("{shell}1")), [""; 0]);

        assert!(refused("instances: []")[0].contains("instance types"));
    }

    #[test]
    fn validation_catches_a_directory_that_cannot_be_packed() {
        let directory = tempfile::tempdir().unwrap();
        assert_eq!(packing_refusal(directory.path()), None);

        // More than any package has, without using disk space.
        let huge = std::fs::File::create(directory.path().join("huge")).unwrap();
        huge.set_len(1 << 42).unwrap();

        let refusal = packing_refusal(directory.path()).unwrap();
        assert!(refusal.contains("huge"), "{refusal}");
    }

    #[test]
    fn times_across_a_clock_change_have_their_own_offset() {
        let text = "\
manifest: {format: 1}
application: {name: a}
instances:
  - name: web
    runtime: {plugin: paasmaker.runtime.static, version: 1, parameters: {document_root: .}}
    crons: [{runspec: '30 2 * * *', uri: /clean, timezone: Europe/Berlin}]
";
        let spec = common::manifest::parse(text).unwrap().spec;
        // 2026-03-28T00:00:00Z
        let crons = due_crons(&spec.instance_types, Timestamp(1_774_656_000_000));

        assert_eq!(crons.len(), 1);
        assert_eq!(
            crons[0].next,
            [
                "2026-03-28T02:30:00+01:00",
                "2026-03-29T03:00:00+02:00",
                "2026-03-30T02:30:00+02:00",
                "2026-03-31T02:30:00+02:00",
                "2026-04-01T02:30:00+02:00",
            ]
        );
        assert_eq!(crons[0].next_for_people[1], "Sun 2026-03-29 03:00 +02:00");
    }
}
