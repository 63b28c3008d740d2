//! Statistics of applications and machines over time, each shown only to the users who may see it.

use std::collections::BTreeMap;
use std::sync::Arc;

use common::api::statistics::{APPLICATIONS, NODES, NodeStatistics, Point, Series, Statistics, StatisticsQuery};
use common::node::Role;
use common::rights::UserRole;
use common::statistics::{PeriodMetrics, Subject, Window};
use common::time::{Span, Timestamp};
use node::tls::wall_clock;
use pacemaker_core::State;
use pacemaker_core::records::users::Scope;
use pacemaker_views::applications::series;

use crate::http::Api;
use crate::http::endpoint::{Call, Route, typed_route};
use crate::http::error::{ApiResult, Failure};
use crate::monitoring::statistics::{StatisticsRequest, point};

/// The most points in one answer: 8,000 applications with the usual 60, and 50 MB of JSON.
const TOTAL_POINTS_MAX: u64 = 500_000;

pub(crate) fn endpoints() -> Vec<Route> {
    vec![typed_route(&APPLICATIONS, applications), typed_route(&NODES, nodes)]
}

async fn applications(api: Arc<Api>, call: Call<(), StatisticsQuery>) -> ApiResult<Statistics> {
    let by = call.query.by.unwrap_or_default();
    let subjects = StatisticsRequest::new(Window::of(&call.query, wall_clock()), Some(by), call.query.application);
    let can_view = |state: &State, subject: &Subject| {
        let scope = Scope::Application(subject.application);
        call.caller.has_role(state, UserRole::Viewer, scope)
    };

    let (visible, mut nodes) = api.read(|state| {
        let mut visible = series::subjects(state, by, call.query.application);
        visible.retain(|subject| can_view(state, subject));
        (visible, state.nodes())
    });
    check_size(visible.len(), &subjects.window)?;

    nodes.retain(|node| {
        let roles = &node.description.roles;
        roles.contains(&Role::Heart) || roles.contains(&Role::Router)
    });
    let merged = api.statistics.query(subjects, nodes).await;

    // Points are added after the state was read, because no change can be made while it is being read.
    let labeled: Vec<(Subject, Series)> = api.read(|state| {
        let mut visible = visible;
        visible.extend(merged.applications.keys().cloned());
        visible.retain(|subject| can_view(state, subject));
        visible.into_iter().filter_map(|subject| empty_series(state, subject)).collect()
    });

    let window = subjects.window;
    let series = labeled
        .into_iter()
        .map(|(subject, series)| Series { points: points(merged.applications.get(&subject), &window), ..series });
    Ok(Statistics {
        from: Timestamp(window.from.saturating_mul(1000)),
        step: Span::seconds(window.step),
        series: series.collect(),
        silent: merged.silent.iter().copied().collect(),
    })
}

fn check_size(series: usize, window: &Window) -> Result<(), Failure> {
    let series = u64::try_from(series).unwrap_or(u64::MAX);
    if series.saturating_mul(window.count) <= TOTAL_POINTS_MAX {
        return Ok(());
    }
    Err(Failure::bad_request(
        "statistics_too_many",
        format!(
            "That would be {series} series of {} points, but an answer can have at most {TOTAL_POINTS_MAX} points: \
             ask for one `application`, or for a longer `step`.",
            window.count
        ),
    ))
}

/// The subject's series, without points yet; none if the application was deleted.
fn empty_series(state: &State, subject: Subject) -> Option<(Subject, Series)> {
    let (name, workspace) = state.application_name(subject.application)?;
    let series = Series {
        application: subject.application,
        name: name.clone(),
        workspace: workspace.clone(),
        instance_type: subject.instance_type.clone(),
        version: subject.version,
        instance: subject.instance,
        node: subject.instance.and_then(|instance| state.log_node(instance)),
        points: Vec::new(),
    };
    Some((subject, series))
}

/// One point for each step, including steps without activity.
fn points(amounts: Option<&BTreeMap<u64, PeriodMetrics>>, window: &Window) -> Vec<Point> {
    let point_at = |step| {
        amounts.and_then(|steps| steps.get(&step)).map_or_else(Point::default, |amount| point(amount, window.step))
    };
    (0..window.count).map(point_at).collect()
}

async fn nodes(api: Arc<Api>, call: Call<(), StatisticsQuery>) -> ApiResult<NodeStatistics> {
    let subjects = StatisticsRequest::new(Window::of(&call.query, wall_clock()), None, None);
    let nodes = api.read(State::nodes);
    let merged = api.statistics.query(subjects, nodes).await;
    Ok(NodeStatistics {
        from: Timestamp(subjects.window.from.saturating_mul(1000)),
        step: Span::seconds(subjects.window.step),
        nodes: merged.nodes.clone(),
        silent: merged.silent.iter().copied().collect(),
    })
}
