//! The standby of a managed server or a directory, and the activity of a database.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::services::OrderAccepted;
use super::{Endpoint, Json, NoQuery};
use crate::id::{ApplicationId, NodeId, ServiceName};
use crate::rights::UserRole;
use crate::size::ByteSize;
use crate::time::{Span, Timestamp, latency};

/// A query that takes this long on average makes a page noticeably slower.
const SLOW_MEAN: Span = Span(100);

/// Add or remove the standby of a service. `services` of the application shows its progress.
pub const SET: Endpoint<(ApplicationId, ServiceName), NoQuery, Json<StandbyRequest>, ()> = Endpoint::put(
    "/v1/applications/{application}/services/{service}/standby",
    "change the standby of the service",
    "Add or remove the standby of a managed server or a directory; `services` of the application shows its progress",
)
.role(UserRole::Developer);

/// Choose whether an asynchronous standby takes over by itself. This needs the same rights as [`TAKE_OVER`].
pub const CHOOSE_TAKEOVER: Endpoint<(ApplicationId, ServiceName), NoQuery, Json<TakeoverChoice>, ()> = Endpoint::put(
    "/v1/applications/{application}/services/{service}/standby/takeover",
    "choose whether the standby of the service takes over by itself",
    "Choose whether the standby of a service takes over by itself, and add the standby if there is none",
)
.role(UserRole::Operator);

/// Continue with the asynchronous standby of a service whose machine is down.
pub const TAKE_OVER: Endpoint<(ApplicationId, ServiceName), NoQuery, (), Json<OrderAccepted>> = Endpoint::post(
    "/v1/applications/{application}/services/{service}/takeover",
    "let the standby of the service take over",
    "Continue with the standby's copy of a service whose machine is down; later writes are missing",
)
.success_status(202)
.role(UserRole::Operator);

/// Show the sessions of a database. The text of queries may contain data, so viewers cannot read it.
pub const ACTIVITY: Endpoint<(ApplicationId, ServiceName), NoQuery, (), Json<DatabaseActivity>> = Endpoint::get(
    "/v1/applications/{application}/services/{service}/activity",
    "inspect the service",
    "Show the connections, locks, costliest queries, largest tables and replication lag of a database",
)
.role(UserRole::Developer);

/// End a session of a database, by the number of its process in [`ACTIVITY`]. Its open transaction is rolled back.
pub const END_SESSION: Endpoint<(ApplicationId, ServiceName, i32), NoQuery, (), ()> = Endpoint::delete(
    "/v1/applications/{application}/services/{service}/sessions/{number}",
    "end the session",
    "End a session of a database by the number of its process, which rolls back its transaction and frees its locks",
)
.role(UserRole::Developer)
.without_idempotency_key();

/// A request to add or remove a standby.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct StandbyRequest {
    /// `true` to have a standby.
    pub wanted: bool,
}

/// The choice between an automatic and a manual takeover.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct TakeoverChoice {
    /// `true` to let the standby take over by itself, which can lose the last minute of writes; `false` to leave that
    /// to a person.
    pub automatic: bool,
}

/// The standby of a service.
#[serde_with::skip_serializing_none]
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct StandbyView {
    /// The node of the primary.
    pub primary: NodeId,
    /// The node of the standby; omitted until one is chosen.
    pub node: Option<NodeId>,
    /// True if it has every acknowledged write, and can take over.
    pub is_in_sync: bool,
    /// The time of an asynchronous standby's copy, which has all earlier writes; omitted until the first is complete.
    pub at: Option<Timestamp>,
    /// True if the machine with the live data is down, and a user can let the copy take over.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub awaits_takeover: bool,
    /// Present if the owner lets an asynchronous standby take over by itself.
    pub automatic: Option<AutomaticTakeover>,
    /// A description of the standby's state.
    pub summary: String,
    /// Why the primary or the standby does not work as it should.
    pub trouble: Option<String>,
}

/// The state of an asynchronous standby that may take over by itself.
#[serde_with::skip_serializing_none]
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct AutomaticTakeover {
    /// True if the live data runs under a lease from the standby.
    pub is_fenced: bool,
    /// The reason why the application's data would wait for a person if its machine were lost now.
    pub obstacle: Option<String>,
    /// The command that replaces the service's processes, if they cannot be fenced off. Waiting does not help then.
    pub remedy: Option<String>,
}

impl StandbyView {
    /// True if it has a complete copy.
    pub const fn has_copy(&self) -> bool {
        self.is_in_sync || self.at.is_some()
    }
}

/// The sessions of a database at one moment, and its statistics.
#[derive(Clone, Debug, PartialEq, Eq, Default, Serialize, Deserialize, JsonSchema)]
pub struct DatabaseActivity {
    /// The version that the server reports.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub version: Option<String>,
    /// The number of open connections.
    pub connections: u64,
    /// The most connections that the server accepts.
    pub connections_max: u64,
    /// The oldest sessions that have been in a query or a transaction for more than a second, or hold a lock that
    /// another one waits for.
    pub slow: Vec<SlowSession>,
    /// The bytes of the log that the standby has not applied yet; omitted if none is connected.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub lag_bytes: Option<u64>,
    /// The queries that have taken the most time, if the server records them.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub queries: Vec<QueryCost>,
    /// The largest tables.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub tables: Vec<TableUsage>,
    /// True for MySQL and MariaDB.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_mysql: bool,
}

impl DatabaseActivity {
    /// The connections and sessions that may explain slow requests.
    pub fn findings(&self) -> Vec<String> {
        let mut lines = Vec::new();
        let open = self.connections;
        let limit = self.connections_max;
        // A server reserves some connections for its administrator.
        if open.saturating_mul(10) >= limit.saturating_mul(9) {
            lines.push(format!("{open} of {limit} connections are in use"));
        }

        for session in &self.slow {
            // MySQL does not remember the last query of an idle session.
            let separator = if session.query.is_empty() { "" } else { ": " };
            lines.push(format!("{}{separator}{}", session.describe(), session.query));
        }

        lines
    }

    /// True if a query is slow now, and not only because it waits for a lock.
    pub fn has_slow_query(&self) -> bool {
        self.slow.iter().any(|session| !session.is_idle && session.blocked_by.is_empty())
    }

    /// Reduces the statistics, which are totals, to the calls and scans since an earlier reading.
    #[must_use]
    pub fn since(mut self, earlier: &Self) -> Self {
        let recent_cost = |cost: &QueryCost| {
            let before = earlier.queries.iter().find(|before| before.query == cost.query)?;
            let calls = cost.calls.saturating_sub(before.calls);
            let total = Span(cost.total.0.saturating_sub(before.total.0));
            (calls > 0).then(|| QueryCost { query: cost.query.clone(), calls, total })
        };
        let was_scanned = |table: &TableUsage| {
            earlier.tables.iter().any(|before| before.name == table.name && before.full_scans < table.full_scans)
        };

        self.queries = self.queries.iter().filter_map(recent_cost).collect();
        self.tables.retain(was_scanned);
        self
    }

    /// The queries that are slow on average, and the tables that may lack an index for them.
    pub fn findings_in_statistics(&self) -> Vec<String> {
        let mut lines = Vec::new();
        let mut scanned_tables = Vec::from_iter(&self.tables);
        scanned_tables.retain(|table| table.full_scans.is_some());
        for cost in &self.queries {
            let is_slow = cost.total.0 >= SLOW_MEAN.0.saturating_mul(cost.calls);
            if is_slow || scanned_tables.iter().any(|table| cost.names(table)) {
                lines.push(format!("a query has just taken {}: {}", cost.describe(), cost.query));
            }
        }

        // Backups scan tables too, so scans alone mean nothing.
        scanned_tables.retain(|table| self.queries.iter().any(|cost| cost.names(table)));
        for table in scanned_tables {
            lines.push(format!("table {} has {}", table.name, table.describe()));
        }

        lines
    }
}

/// The time that all calls of a query have taken.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct QueryCost {
    /// The query's text, without the middle if it is long.
    pub query: String,
    /// The number of calls.
    pub calls: u64,
    /// The time of all calls together.
    pub total: Span,
}

impl QueryCost {
    /// Describes the cost, for example `6s in all (20 × 300ms)`.
    pub fn describe(&self) -> String {
        let micros = self.total.0.saturating_mul(1000);
        let mean = latency(micros.checked_div(self.calls).unwrap_or(micros));
        format!("{} in all ({} × {mean})", self.total.rounded(), self.calls)
    }

    fn names(&self, table: &TableUsage) -> bool {
        self.query.contains(&table.name)
    }
}

/// The size of a table, and how it is read.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct TableUsage {
    /// The table's name, without the schema.
    pub name: String,
    /// The table's size with its indexes.
    pub bytes: u64,
    /// The estimated number of rows.
    pub rows: u64,
    /// The number of reads without an index; omitted unless that suggests a missing index.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub full_scans: Option<u64>,
}

impl TableUsage {
    /// Describes the table's size, and says if it may lack an index.
    pub fn describe(&self) -> String {
        let noun = if self.rows == 1 { "row" } else { "rows" };
        let size = format!("{}, about {} {noun}", ByteSize(self.bytes), self.rows);
        match self.full_scans {
            Some(scans) => {
                format!("{size}; {scans} full scans so far suggest a missing index, unless you have added it since")
            }
            None => size,
        }
    }
}

/// A session that is slow, or makes others wait.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct SlowSession {
    /// The number of its process on the server.
    pub process: i32,
    /// The time since the session's query began, or since it became idle.
    pub duration: Span,
    /// True if it is in a transaction, but runs no query.
    pub is_idle: bool,
    /// The processes whose locks it waits for.
    pub blocked_by: Vec<i32>,
    /// The beginning of its current or last query.
    pub query: String,
}

impl SlowSession {
    /// Describes the session, for example `process 12 has waited for a lock of process 9 for 3 s`.
    pub fn describe(&self) -> String {
        let blockers: Vec<String> = self.blocked_by.iter().map(ToString::to_string).collect();
        let action = if !blockers.is_empty() {
            format!("waited for a lock of process {}", blockers.join(", "))
        } else if self.is_idle {
            "been idle in a transaction".to_owned()
        } else {
            "been running a query".to_owned()
        };
        format!("process {} has {action} for {}", self.process, self.duration.rounded())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn activity_shows_the_limit_of_connections() {
        let json = r#"{"connections": 197, "connections_max": 200, "slow": []}"#;

        let activity: DatabaseActivity = serde_json::from_str(json).unwrap();

        assert_eq!(activity.findings(), ["197 of 200 connections are in use"]);
    }

    #[test]
    fn fast_queries_and_tables_that_only_backups_scan_are_not_findings() {
        let json = r#"{"connections": 1, "connections_max": 200, "slow": [],
            "queries": [{"query": "fast", "calls": 9000, "total": 9000}, {"query": "slow", "calls": 20, "total": 6000}],
            "tables": [{"name": "archive", "bytes": 9000000, "rows": 90000, "full_scans": 30}]}"#;

        let activity: DatabaseActivity = serde_json::from_str(json).unwrap();

        assert_eq!(activity.findings_in_statistics(), ["a query has just taken 6s in all (20 × 300ms): slow"]);
    }

    #[test]
    fn query_is_forgotten_when_it_has_become_fast_or_is_not_called() {
        let reading = |calls, milliseconds, scans| DatabaseActivity {
            queries: vec![QueryCost { query: "SELECT FROM orders".to_owned(), calls, total: Span(milliseconds) }],
            tables: vec![TableUsage { name: "orders".to_owned(), bytes: 1, rows: 1, full_scans: Some(scans) }],
            ..DatabaseActivity::default()
        };
        let earlier = reading(100, 90_000, 100);

        let [still_slow, with_index, not_called] =
            [reading(120, 96_000, 120), reading(120, 90_020, 100), earlier.clone()]
                .map(|later| later.since(&earlier).findings_in_statistics());

        let [query, table] = still_slow.as_slice() else { panic!("{still_slow:?}") };
        assert_eq!(query, "a query has just taken 6s in all (20 × 300ms): SELECT FROM orders");
        assert!(table.contains("missing index"), "{table}");
        assert!(with_index.is_empty(), "{with_index:?}");
        assert!(not_called.is_empty(), "{not_called:?}");
    }
}
