//! Reads the schemas of an application's SQL databases, and the statements that a managed PostgreSQL has recorded.

use std::io;

use common::id::{ApplicationId, ServiceName};
use common::manifest::service::{MYSQL, POSTGRES};
use common::schema::{SchemaDepth, Schemas};
use pacemaker_core::lookups::service_kinds::services_of_kinds;
use pacemaker_core::records::applications::VersionTarget;
use pacemaker_views::rehearsals::statements::RunningCode;

use super::postgres::statements;
pub(crate) use super::postgres::statements::RecordedStatement;
use super::{provider, request_by_name, with_timeout};
use crate::context::ClusterContext;

/// The schemas of all PostgreSQL and MySQL databases of an application. Counting rows has no time limit.
pub(crate) async fn read(
    application: ApplicationId,
    depth: SchemaDepth,
    context: &ClusterContext,
) -> io::Result<Schemas> {
    let mut schemas = Schemas::new();
    for service in context.read(|state| services_of_kinds(state, application, &[POSTGRES, MYSQL])) {
        let request = request_by_name(application, &service, context)?;
        schemas.insert(service.to_string(), provider(&request)?.schema(request, depth).await?);
    }
    Ok(schemas)
}

/// Stores the present counts of a PostgreSQL's statements, unless it has a baseline for this code.
pub(crate) async fn store_baseline(
    application: ApplicationId,
    service: &ServiceName,
    code: RunningCode,
    context: &ClusterContext,
) -> io::Result<()> {
    with_timeout(statements::store_baseline(&request_by_name(application, service, context)?, code)).await
}

/// The statements that a PostgreSQL has run since the code of a release became current.
pub(crate) async fn recorded_statements(
    release: VersionTarget,
    service: &ServiceName,
    context: &ClusterContext,
) -> io::Result<Vec<RecordedStatement>> {
    let code = context
        .read(|state| Some(state.applications().get(&release.application)?.versions.get(&release.version)?.original()));
    let code = code.ok_or_else(|| io::Error::other("their release was deleted"))?;
    with_timeout(statements::since_baseline(&request_by_name(release.application, service, context)?, code)).await
}

/// Lets a PostgreSQL parse statements without executing them. Returns the error of each one that it refuses.
pub(crate) async fn parse_statements(
    application: ApplicationId,
    service: &ServiceName,
    recorded: &[RecordedStatement],
    context: &ClusterContext,
) -> io::Result<Vec<Option<String>>> {
    statements::parse(&request_by_name(application, service, context)?, recorded).await
}
