//! The overview of an application: problems and how to solve them, graphs, instances and the timeline.

use crate::fields::empty_state;
use std::collections::BTreeMap;
use std::sync::Arc;

use axum::Router;
use common::api::application_problems::OF_APPLICATION;
use common::api::applications::{RESTART, SCALE};
use common::api::definitions::{CodeRollback, ROLL_BACK_CODE};
use common::api::statistics::{APPLICATIONS, Point, SeriesGrouping, Statistics, StatisticsQuery};
use common::api::{InstanceTypeView, InstanceView, JobFilter, NoQuery, ScaleRequest, VersionView, jobs};
use common::id::{ApplicationId, InstanceId, InstanceTypeName};
use common::instance::{InstanceGoal, InstanceState};
use common::size::ByteSize;
use common::time::{Span, latency};
use maud::{Html, html};
use node::tls::wall_clock;
use serde::Deserialize;

use super::parts::parts;
use super::timeline::{EVENTS_SHOWN, timeline};
use super::{ApplicationPage, alerts, deployments, redirect_to_job};
use crate::Console;
use crate::api_calls::{PageResult, Visitor};
use crate::graph::{Line, TimeAxis, Unit, fitted, graph, has_request_count, is_measured};
use crate::labels::{Tone, count_running, milli, missing, state, time, type_state, variant_label};
use crate::page::{FormResponse, Page, form, page, redirect};

pub(super) fn routes() -> Router<Arc<Console>> {
    Router::new()
        .route("/apps/{application}", page(show))
        .route("/apps/{application}/restart", form(restart))
        .route("/apps/{application}/code-rollback", form(roll_back_code))
        .route("/apps/{application}/scale", form(scale))
}

/// The time that graphs cover.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "snake_case")]
enum Range {
    Minutes,
    Hour,
    Day,
    Week,
    Month,
}

/// A range with its name, its length and the length of a step.
#[derive(Clone, Copy)]
struct RangeSpec {
    range: Range,
    name: &'static str,
    seconds: u64,
    step_seconds: u64,
}

impl Range {
    const ALL: [RangeSpec; 5] = [
        RangeSpec { range: Self::Minutes, name: "minutes", seconds: 600, step_seconds: 5 },
        RangeSpec { range: Self::Hour, name: "hour", seconds: 3600, step_seconds: 60 },
        RangeSpec { range: Self::Day, name: "day", seconds: 24 * 3600, step_seconds: 600 },
        RangeSpec { range: Self::Week, name: "week", seconds: 7 * 24 * 3600, step_seconds: 3600 },
        RangeSpec { range: Self::Month, name: "month", seconds: 30 * 24 * 3600, step_seconds: 4 * 3600 },
    ];
}

#[derive(Clone, Debug, Default, Deserialize)]
struct OverviewQuery {
    last: Option<Range>,
}

async fn show(visitor: Visitor, id: ApplicationId, query: OverviewQuery) -> PageResult<Page> {
    let mut app = ApplicationPage::of(&visitor, id).await?;

    // An hour would be mostly empty for an application that is a few minutes old.
    let first = app.view.versions.last().filter(|version| version.number.0 == 1);
    let is_new =
        first.is_some_and(|version| wall_clock().since(version.created) < Span::seconds(2 * Range::ALL[0].seconds));
    let range = query.last.unwrap_or(if is_new { Range::Minutes } else { Range::Hour });
    let spec = Range::ALL.into_iter().find(|spec| spec.range == range).unwrap_or(Range::ALL[1]);

    let statistics =
        StatisticsQuery { application: Some(id), last: Some(spec.seconds), step: Some(spec.step_seconds), by: None };
    let by_instance =
        StatisticsQuery { last: Some(60), step: Some(60), by: Some(SeriesGrouping::Instance), ..statistics };
    let filter = JobFilter { rehearsals: Some(true), ..JobFilter::newest(id, EVENTS_SHOWN.into()) };
    let (problems, jobs, statistics, instances) = tokio::join!(
        visitor.get(&OF_APPLICATION, id, &NoQuery {}),
        visitor.get(&jobs::LIST, (), &filter),
        visitor.best_effort(visitor.get(&APPLICATIONS, (), &statistics)),
        visitor.best_effort(visitor.get(&APPLICATIONS, (), &by_instance)),
    );
    let jobs = jobs?;
    // Other pages can appear without the problems, but this page is about them.
    app.problems = problems?;

    let (alerts, timeline) =
        tokio::join!(Box::pin(alerts::alerts(&visitor, &app)), Box::pin(timeline(&visitor, &app, &jobs)));
    let has_run = |version: &VersionView| {
        !version.is_untried || version.instance_types.iter().any(|instance_type| count_running(instance_type) > 0)
    };
    let has_graphs = app.view.versions.iter().any(has_run);

    // After a rollback, the newest release is not the one that was deployed last.
    let newest = app.view.versions.first().filter(|newest| newest.is_untried || newest.auto_rollback_reason.is_some());
    let latest_deployment = html! {
        @if let Some(release) = newest.or_else(|| crate::labels::current(&app.view)) {
            h2 { "Latest deployment" }
            ol .entries { (deployments::release_entry(&app, release, &jobs)) }
        }
    };

    Ok(app
        .page("")
        .live("trouble", alerts)
        .live("parts", parts(&app))
        .live("latest", latest_deployment)
        .live("graphs", html! { @if has_graphs { (graphs(range, statistics.as_ref(), &app.view.versions)) } })
        .live("instances", versions(&app, &instance_usage(instances)))
        .live("timeline", timeline))
}

fn graphs(range: Range, statistics: Option<&Statistics>, versions: &[VersionView]) -> Html {
    let series = statistics.and_then(|statistics| statistics.series.first());
    let all_points = series.map(|series| series.points.as_slice()).unwrap_or_default();
    let points = fitted(all_points, |point| point.requests > 0 || is_measured(point));
    let skipped = all_points.len() - points.len();
    let seconds = statistics.map_or(1, |statistics| (statistics.step.0 / 1000).max(1));
    let silent = statistics.map_or(&[][..], |statistics| &statistics.silent);

    let line = |name, class, value: &dyn Fn(&Point) -> Option<u64>| {
        let value_at = |point| if has_request_count(point, silent) { value(point) } else { None };
        Line { name, class, values: points.iter().map(value_at).collect() }
    };
    let usage = |value: fn(&Point) -> u64| {
        let value_at = |point| is_measured(point).then(|| value(point));
        [Line { name: "", class: "first", values: points.iter().map(value_at).collect() }]
    };
    let axis = TimeAxis {
        from: statistics
            .map_or_else(wall_clock, |statistics| statistics.from.after(Span::seconds(seconds * skipped as u64))),
        length: Span::seconds(seconds * points.len().saturating_sub(1) as u64),
        releases: versions
            .iter()
            .filter(|version| !version.is_untried)
            .map(|version| (version.created, version.number))
            .collect(),
    };

    html! {
        div .head .below {
            h2 { "Metrics" }
            span .space {}
            div .ranges {
                @for spec in Range::ALL {
                    a href={ "?last=" (spec.name) } aria-current=[(spec.range == range).then_some("true")] {
                        (spec.name)
                    }
                }
            }
        }
        div .graphs {
            (graph("Requests", &axis, &[
                line("", "first", &|point| Some(point.requests * 1000 / seconds)),
                line("errors", "errors", &|point| Some(point.errors * 1000 / seconds)),
            ], Unit::decimal(|rate| format!("{}/s", milli(rate)))))
            (graph("Latency", &axis, &[
                line("median", "first", &|point| point.median_us),
                line("p95", "second", &|point| point.p95_us),
            ], Unit::decimal(latency)))
            (graph("Traffic", &axis, &[
                line("out", "first", &|point| Some(point.bytes_out / seconds)),
                line("in", "second", &|point| Some(point.bytes_in / seconds)),
            ], Unit::binary(|rate| format!("{}/s", ByteSize(rate)))))
            (graph("Memory", &axis, &usage(|point| point.memory), Unit::BYTES))
            (graph("CPU in cores", &axis, &usage(|point| point.cpu_milli), Unit::decimal(milli)))
        }
        (missing(silent))
    }
}

/// The figures of each instance for the last minute.
fn instance_usage(statistics: Option<Statistics>) -> BTreeMap<InstanceId, Point> {
    statistics
        .into_iter()
        .flat_map(|statistics| statistics.series)
        .filter_map(|series| Some((series.instance?, *series.points.last()?)))
        .filter(|(_, point)| is_measured(point))
        .collect()
}

fn versions(app: &ApplicationPage, usage: &BTreeMap<InstanceId, Point>) -> Html {
    let has_instances = |version: &VersionView| {
        version
            .instance_types
            .iter()
            .flat_map(|instance_type| &instance_type.instances)
            .any(|instance| instance.state != InstanceState::Stopped)
    };
    let mut with_instances: Vec<_> =
        app.view.versions.iter().filter(|version| version.is_current || has_instances(version)).collect();
    with_instances.sort_by_key(|version| !version.is_current);

    html! {
        @if app.view.versions.is_empty() {
            (empty_state("image", "Nothing is deployed yet", &html! { "Choose Deploy, and then upload the project." }))
        }
        @for version in with_instances {
            h2 {
                "Instances of release " (version.number)
                @if version.auto_rollback_reason.is_some() {
                    " " span .hint { "rolled back" }
                } @else if app.view.warm.is_some_and(|warm| warm.version == version.number) {
                    " " span .hint { "kept running for a rollback" }
                }
            }
            @for instance_type in &version.instance_types { (type_card(app, version, instance_type, usage)) }
        }
    }
}

fn type_card(
    app: &ApplicationPage,
    version: &VersionView,
    instance_type: &InstanceTypeView,
    usage: &BTreeMap<InstanceId, Point>,
) -> Html {
    let may_scale = app.may_change() && version.is_current;
    html! {
        section .card {
            div .head {
                h3 { (instance_type.name) }
                (type_state(instance_type))
                @if may_scale {
                    span .space {}
                    form .quantity method="post" action=(app.path("/scale")) {
                        input type="hidden" name="instance_type" value=(instance_type.name);
                        input type="number" name="quantity" min="0" value=(instance_type.quantity)
                            aria-label={ "Instances of " (instance_type.name) } required;
                        " " button .quiet { "Scale" }
                    }
                }
            }
            @if !instance_type.instances.is_empty() {
                table .rows {
                    thead { tr {
                        th { "Instance" } th { "State" } th { "Node" } th .wide { "Requests" }
                        th .wide { "Memory" } th .wide { "CPU" } th .wide { "Last change" }
                    } }
                    tbody {
                        @for instance in &instance_type.instances { (row(app, instance, usage.get(&instance.id))) }
                    }
                }
            }
        }
    }
}

fn row(app: &ApplicationPage, instance: &InstanceView, usage: Option<&Point>) -> Html {
    let is_finishing = app.view.is_finishing(instance.id);
    let label = if instance.is_completed {
        "completed".to_owned()
    } else if is_finishing {
        "finishing".to_owned()
    } else {
        variant_label(&instance.state)
    };
    let tone = match instance.state {
        _ if is_finishing => Tone::Busy,
        _ if instance.is_completed => Tone::Off,
        InstanceState::Running if instance.unready.is_some() || instance.is_overloaded => Tone::Odd,
        InstanceState::Running => Tone::Good,
        InstanceState::Failed | InstanceState::Lost => Tone::Bad,
        InstanceState::Registered if instance.goal == InstanceGoal::Running => Tone::Busy,
        InstanceState::Registered | InstanceState::Stopped => Tone::Off,
        InstanceState::Allocated | InstanceState::Starting | InstanceState::Stopping => Tone::Busy,
    };
    let failure = instance.failure.as_ref().map(|failure| &failure.message);

    html! {
        tr {
            th scope="row" { a href={ (app.path("/logs")) "?instance=" (instance.id) } { (instance.id) } }
            td {
                (state(tone, &label))
                @if let Some(reason) = instance.unready.as_ref().or(failure) { small { (reason) } }
                @if instance.restarts > 0 { small { "Restarts: " (instance.restarts) } }
            }
            td { a href={ "/machines/" (instance.node) } { "Node " (instance.node) } }
            @if let Some(point) = usage {
                td .wide { (milli(point.requests * 1000 / 60)) "/s" }
                td .wide { (ByteSize(point.memory)) }
                td .wide { (milli(point.cpu_milli)) }
            } @else {
                td .wide { "–" } td .wide { "–" } td .wide { "–" }
            }
            td .wide { (time(instance.since)) }
        }
    }
}

async fn restart(visitor: Visitor, id: ApplicationId, _: NoQuery) -> PageResult<FormResponse> {
    redirect_to_job(&visitor.change(&RESTART, id, &()).await?)
}

async fn roll_back_code(visitor: Visitor, id: ApplicationId, request: CodeRollback) -> PageResult<FormResponse> {
    redirect_to_job(&visitor.change(&ROLL_BACK_CODE, id, &request).await?)
}

#[derive(Deserialize)]
struct Scale {
    instance_type: InstanceTypeName,
    quantity: u32,
}

async fn scale(visitor: Visitor, id: ApplicationId, scale: Scale) -> PageResult<FormResponse> {
    let quantities = BTreeMap::from([(scale.instance_type, scale.quantity)]);
    visitor.change(&SCALE, id, &ScaleRequest { quantities }).await?;
    redirect(format!("/apps/{id}"))
}
