//! Reads the databases of a rehearsal's copy before and after the migration, and tries production's statements there.
//!
//! The leader connects to PostgreSQL and MySQL. It never reads an application's files, so `pm` reads SQLite and
//! searches the source in a sandbox.

use std::collections::BTreeMap;
use std::io;

use bytes::Bytes;
use common::api::rehearsals::{BrokenStatement, MigrationEffects, Rehearsal};
use common::application::ServiceSpec;
use common::id::{ApplicationId, ServiceName};
use common::manifest::service::POSTGRES;
use common::schema::{SchemaDepth, SchemaName, Schemas, have_same_columns};
use futures_util::stream;
use pacemaker_core::lookups::service_kinds::services_of_kinds;
use pacemaker_core::records::applications::VersionTarget;
use pacemaker_core::records::rehearsals::RunningRehearsal;
use pacemaker_core::text::truncate_message;
use pacemaker_views::instances::one_off::ClientPurpose;
use pacemaker_views::rehearsals::{release_with_statements, schema};
use serde::de::DeserializeOwned;

use crate::http::Api;
use crate::nodes::task::{ClientRequest, RunningTask};
use crate::services::schemas::{self, RecordedStatement};

/// The most output of a task that is read: the schemas of about fifty thousand tables.
const OUTPUT_MAX_BYTES: usize = 32 << 20;

/// The copy before the migration.
pub(super) struct Inspection {
    copy: ApplicationId,
    before: Schemas,
    /// The statements of production that the copy has accepted, for each PostgreSQL.
    statements: BTreeMap<ServiceName, Vec<RecordedStatement>>,
    /// The schemas with which `before` was last compared.
    compared: Option<Schemas>,
}

impl Inspection {
    /// Reads the copy before its migration. None in a proof of recovery, or for a reason that is added to the report.
    pub(super) async fn begin(api: &Api, work: &RunningRehearsal, report: &mut Rehearsal) -> Option<Self> {
        let (Some(copy), Some(_)) = (work.copy_id(), work.report.release) else {
            return None;
        };
        let inspection = async {
            let before = read_schemas(api, copy, SchemaDepth::Rows).await?;
            let statements = accepted_statements(api, work, copy, &mut report.untried).await?;
            Ok(Self { copy, before, statements, compared: None })
        };

        let result: io::Result<Self> = inspection.await;
        result.inspect_err(|error| report.untried.push(describe_failure(error))).ok()
    }

    /// The effects of all that has happened to the copy since; none if its columns are as at the last comparison.
    async fn new_effects(&self, api: &Api, work: &RunningRehearsal) -> io::Result<Option<(MigrationEffects, Schemas)>> {
        if let Some(compared) = &self.compared
            && have_same_columns(compared, &read_schemas(api, self.copy, SchemaDepth::Columns).await?)
        {
            return Ok(None);
        }

        let after = read_schemas(api, self.copy, SchemaDepth::Rows).await?;
        let mut changes = schema::compare(&self.before, &after);
        let source = VersionTarget::new(self.copy, work.report.current);
        let mentions = search_source(api, source, &schema::names_to_search(&changes, &self.before)).await;
        schema::judge(&mut changes, &self.before, &mentions, &work.order.accepted);

        let broken = self.broken_statements(api).await?;
        let effects = MigrationEffects {
            tables: self.before.values().map(|tables| tables.len() as u64).sum(),
            changes,
            statements: self.statements.values().map(|statements| statements.len() as u64).sum(),
            statements_broken: broken.len() as u64,
            broken: schema::most_frequent(broken),
        };
        Ok(Some((effects, after)))
    }

    async fn broken_statements(&self, api: &Api) -> io::Result<Vec<BrokenStatement>> {
        let mut broken = Vec::new();
        for (service, statements) in &self.statements {
            let errors = schemas::parse_statements(self.copy, service, statements, &api.context).await?;
            broken.extend(
                statements.iter().zip(errors).filter_map(|(statement, error)| Some(statement.broken_by(&error?))),
            );
        }
        Ok(broken)
    }
}

/// Adds the effects of the migration to the report. `inspection` is missing if it has failed, or if the leader has
/// changed since.
pub(super) async fn compare(
    api: &Api,
    work: &RunningRehearsal,
    inspection: Option<&mut Inspection>,
    report: &mut Rehearsal,
) {
    if let Some(inspection) = inspection {
        // A comparison that did not reach the log must be repeated.
        inspection.compared.take_if(|_| report.migration.is_none());

        match inspection.new_effects(api, work).await {
            Ok(None) => return,
            Ok(Some((effects, after))) => {
                // The last stage compares with the same schemas at each of its attempts.
                inspection.compared.get_or_insert(after);
                report.migration = Some(effects);
                return;
            }
            Err(error) => report.untried.push(describe_failure(&error)),
        }
    }

    // Problems that were found stay, but an incomplete comparison cannot show that there are none.
    report.migration.take_if(|effects| !effects.has_problem());
}

fn describe_failure(error: &io::Error) -> String {
    truncate_message(&format!("the schema, which could not be read: {error}"))
}

async fn read_schemas(api: &Api, copy: ApplicationId, depth: SchemaDepth) -> io::Result<Schemas> {
    let (mut schemas, files) =
        tokio::try_join!(schemas::read(copy, depth, &api.context), read_sqlite(api, copy, depth))?;
    schemas.extend(files);
    Ok(schemas)
}

async fn read_sqlite(api: &Api, copy: ApplicationId, depth: SchemaDepth) -> io::Result<Schemas> {
    let has_files = api.replica.read(|state| {
        state.applications().get(&copy).is_some_and(|copy| copy.current_services().any(ServiceSpec::is_directory))
    });
    if !has_files {
        return Ok(Schemas::new());
    }

    let mut arguments = client_arguments("inspect");
    arguments.extend((depth == SchemaDepth::Columns).then(|| "--schema".to_owned()));
    let client = ClientRequest { application: copy, purpose: ClientPurpose::Files };
    let task = api.one_offs.run_client(client, &mut Vec::new(), arguments, stream::empty()).await;
    output_of(task.map_err(io::Error::other)?).await
}

/// The statements that production's current code has run, and that the copy accepts before the migration.
async fn accepted_statements(
    api: &Api,
    work: &RunningRehearsal,
    copy: ApplicationId,
    untried: &mut Vec<String>,
) -> io::Result<BTreeMap<ServiceName, Vec<RecordedStatement>>> {
    let mut accepted = BTreeMap::new();
    for service in api.replica.read(|state| services_of_kinds(state, copy, &[POSTGRES])) {
        let release = api.replica.read(|state| release_with_statements(state, work));
        let recorded = match schemas::recorded_statements(release, &service, &api.context).await {
            Ok(recorded) => recorded,
            Err(error) => {
                untried.push(truncate_message(&format!("production's statements in `{service}`: {error}")));
                continue;
            }
        };

        let errors = schemas::parse_statements(copy, &service, &recorded, &api.context).await?;
        let count = recorded.len();
        let parsed = recorded.into_iter().zip(errors).filter(|(_, error)| error.is_none());
        let statements: Vec<_> = parsed.map(|(statement, _)| statement).collect();

        if count == 0 {
            untried.push(format!("production's statements in `{service}`, because this release has run none yet"));
        } else if statements.len() < count {
            let skipped = count - statements.len();
            untried.push(format!(
                "{skipped} of the {count} statements in `{service}`, which need their values or their session"
            ));
        }
        accepted.insert(service, statements);
    }
    Ok(accepted)
}

/// The place of each name that the package of a release has. A search that fails finds nothing, and so excuses nothing.
async fn search_source(api: &Api, release: VersionTarget, names: &[SchemaName]) -> Vec<(SchemaName, String)> {
    if names.is_empty() {
        return Vec::new();
    }

    let search = async {
        let instance = api.one_offs.prepare_for_search(release).map_err(io::Error::other)?;
        let input = stream::iter([Ok(Bytes::from(serde_json::to_vec(names)?))]);
        let task = api.one_offs.run_in_package(instance, client_arguments("search"), input).await;
        output_of(task.map_err(io::Error::other)?).await
    };
    search.await.unwrap_or_else(|error: io::Error| {
        tracing::info!(application = %release.application, %error, "could not search the source of a release");
        Vec::new()
    })
}

fn client_arguments(task: &str) -> Vec<String> {
    ["service", "client", task].map(str::to_owned).to_vec()
}

/// Waits for a task, and reads the JSON that it has printed.
async fn output_of<T: DeserializeOwned>(task: RunningTask) -> io::Result<T> {
    let outcome = task.finish_with_tail(OUTPUT_MAX_BYTES).await;
    crate::data::client::result(&outcome.end, &outcome.errors)?;
    Ok(serde_json::from_slice(&outcome.output)?)
}
