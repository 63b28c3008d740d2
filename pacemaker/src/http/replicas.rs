//! Endpoints for other pacemakers: packages and logs from this pacemaker's disk.
//!
//! Only pacemakers may use them, so they are declared here and not in [`common::api`].

use axum::routing::{get, head, post, put};
use common::api::logs::NodeLogSearch;
use common::api::packages::{ABSENT, PARTIAL, UPLOAD_HEADERS, UPLOAD_REPLIES};
use common::api::{Access, Endpoint, Json, NoQuery, Octets, RequestHeader, Text};
use common::digest::Digest;
use common::id::{JobId, RunId};
use common::node::Role;

use crate::consensus::peer_requests::{
    REPLICA_CRON_LOG, REPLICA_JOB_LOG, REPLICA_LOG_SEARCH, REPLICA_PACKAGE, REPLICA_PACKAGES,
};
use crate::http::endpoint::{Route, raw_route};
use crate::http::jobs::{CopyQuery, PutQuery};
use crate::http::{crons, jobs, log_search, packages};

const PACEMAKERS_ONLY: Access = Access::Roles(&[Role::Pacemaker]);

const MISSING: Endpoint<(), NoQuery, (), Json<Vec<Digest>>> = Endpoint::get(
    REPLICA_PACKAGES,
    "ask for missing packages",
    "Between pacemakers: some of the packages that this pacemaker lacks",
)
.access(PACEMAKERS_ONLY);

const LOOKUP: Endpoint<Digest, NoQuery, (), ()> = Endpoint::head(
    REPLICA_PACKAGE,
    "look up the package",
    "Between pacemakers: whether this pacemaker has the whole package on its disk",
)
.access(PACEMAKERS_ONLY)
.or(ABSENT)
.success_status(200);

const DOWNLOAD: Endpoint<Digest, NoQuery, (), Octets> =
    Endpoint::get(REPLICA_PACKAGE, "download the package", "Between pacemakers: a package from this pacemaker's disk")
        .access(PACEMAKERS_ONLY)
        .long_running()
        .headers(&[RequestHeader { name: "range", is_required: false }])
        .or(PARTIAL);

const UPLOAD: Endpoint<Digest, NoQuery, Octets, ()> = Endpoint::put(
    REPLICA_PACKAGE,
    "upload the package",
    "Between pacemakers: store a package, or the part of it that begins at `Upload-Offset`",
)
.access(PACEMAKERS_ONLY)
.long_running()
.headers(UPLOAD_HEADERS)
.or(UPLOAD_REPLIES)
.success_status(200);

const JOB_LOG: Endpoint<JobId, CopyQuery, (), Text> =
    Endpoint::get(REPLICA_JOB_LOG, "read the job's log", "Between pacemakers: a job's log from this pacemaker's disk")
        .access(PACEMAKERS_ONLY);

const PUT_JOB_LOG: Endpoint<JobId, PutQuery, Octets, ()> =
    Endpoint::post(REPLICA_JOB_LOG, "write the job's log", "Between pacemakers: store a job's log from an offset on")
        .access(PACEMAKERS_ONLY);

const CRON_LOG: Endpoint<RunId, common::api::crons::RunLogQuery, (), Text> = Endpoint::get(
    REPLICA_CRON_LOG,
    "read the cron run's log",
    "Between pacemakers: a cron run's log from this pacemaker's disk",
)
.access(PACEMAKERS_ONLY);

const LOG_SEARCH: Endpoint<(), NoQuery, Json<NodeLogSearch>, Text> = Endpoint::post(
    REPLICA_LOG_SEARCH,
    "search the copies of logs",
    "Between pacemakers: search this pacemaker's copies of the logs of instances",
)
.access(PACEMAKERS_ONLY)
.long_running();

pub(crate) fn endpoints() -> Vec<Route> {
    vec![
        raw_route(&MISSING, get(packages::replica_missing)),
        raw_route(&LOOKUP, head(packages::replica_lookup)),
        raw_route(&DOWNLOAD, get(packages::replica_download)),
        raw_route(&UPLOAD, put(packages::replica_upload)),
        raw_route(&JOB_LOG, get(jobs::read_replica_log)),
        raw_route(&PUT_JOB_LOG, post(jobs::put_replica_log)),
        raw_route(&LOG_SEARCH, post(log_search::search_copies)),
        raw_route(&CRON_LOG, get(crons::read_replica_log)),
    ]
}
