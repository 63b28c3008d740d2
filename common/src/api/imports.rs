//! Imports into MySQL services: a dump is loaded into a database next to the live one, then its tables are moved over.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::{Endpoint, Json, NoQuery};
use crate::id::{ApplicationId, ServiceName};
use crate::rights::UserRole;

/// Create an empty database for an import. The service's own client loads the dump into it.
pub const BEGIN: Endpoint<(ApplicationId, ServiceName), NoQuery, (), Json<ImportStarted>> = Endpoint::post(
    "/v1/applications/{application}/services/{service}/imports",
    "start the import",
    "Create an empty database next to that of a MySQL service; \
     `pm service client import SERVICE --database NAME` loads a dump into it",
)
.long_running()
.role(UserRole::Developer);

/// Move the loaded tables into the live database.
pub const FINISH: Endpoint<(ApplicationId, ServiceName, u64), NoQuery, (), ()> = Endpoint::post(
    "/v1/applications/{application}/services/{service}/imports/{number}",
    "finish the import",
    "Move everything that was loaded into the live database; tables that it replaces are kept for a week",
)
.long_running()
.role(UserRole::Developer)
.success_status(200);

/// Delete the loaded tables.
pub const ABANDON: Endpoint<(ApplicationId, ServiceName, u64), NoQuery, (), ()> = Endpoint::delete(
    "/v1/applications/{application}/services/{service}/imports/{number}",
    "abandon the import",
    "Delete the database of an unfinished import",
)
.role(UserRole::Developer)
.success_status(200);

/// An import that is waiting for its data.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[schemars(rename = "ImportBegun")]
pub struct ImportStarted {
    /// The import's ID.
    pub number: u64,
    /// The database to load the dump into.
    pub database: String,
}
