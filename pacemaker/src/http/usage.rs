//! The usage of applications by month, each shown only to the users who may see it.

use std::sync::Arc;

use common::api::usage::{MonthlyUsage, USAGE, UsageQuery};
use common::rights::UserRole;
use common::time::Timestamp;
use node::tls::wall_clock;
use pacemaker_core::workspaces::usage::{Amounts, month_of};
use pacemaker_views::workspaces::usage::{self, usage_in};

use crate::duties::usage::Meter;
use crate::http::Api;
use crate::http::endpoint::{Call, Route, typed_route};
use crate::http::error::{ApiResult, Failure};

pub(crate) fn endpoints() -> Vec<Route> {
    vec![typed_route(&USAGE, usage)]
}

impl Api {
    pub(crate) fn meter(&self) -> Meter {
        Meter {
            proposer: self.proposer.clone(),
            replica: Arc::clone(&self.replica),
            statistics: Arc::clone(&self.statistics),
            nodes: self.nodes.clone(),
        }
    }
}

async fn usage(api: Arc<Api>, call: Call<(), UsageQuery>) -> ApiResult<MonthlyUsage> {
    let now = wall_clock();
    let month = call.query.month.clone().unwrap_or_else(|| month_of(now));
    let start = Timestamp::parse(&format!("{month}-01T00:00:00Z"))
        .filter(|start| month_of(*start) == month)
        .ok_or_else(|| Failure::bad_request("query_invalid", "The month must be written as in 2026-11.".to_owned()))?;

    let is_current_month = month == month_of(now);
    let since = if is_current_month { api.read(|state| usage::unrecorded_since(state, now)) } else { None };
    let unrecorded = match since {
        Some(since) => api.meter().usage_between(since.max(start), now, &api.meter().disks().await).await,
        None => Amounts::new(),
    };

    let mut applications: Vec<_> = api.read(|state| {
        usage_in(state, &month, &unrecorded)
            .into_iter()
            .filter(|(scope, _)| call.caller.has_role(state, UserRole::Viewer, *scope))
            .map(|(_, row)| row)
            .collect()
    });
    applications.sort_by(|left, right| (&left.workspace, &left.name).cmp(&(&right.workspace, &right.name)));
    Ok(MonthlyUsage { month, applications })
}
