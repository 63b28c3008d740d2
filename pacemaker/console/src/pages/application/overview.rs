//! The overview of an application: problems and how to solve them, graphs, and instances.

use std::collections::BTreeMap;
use std::sync::Arc;

use axum::Router;
use common::api::applications::{RESTART, ROLLBACK, SCALE};
use common::api::repositories::VIEW as REPOSITORY;
use common::api::statistics::{APPLICATIONS, Point, SeriesOf, Statistics, StatisticsQuery};
use common::api::why::EXPLAIN;
use common::api::{
    ApplicationView, Explanation, InstanceTypeView, InstanceView, JobFilter, NoQuery, ScaleRequest,
    VersionView, WhyQuery, jobs,
};
use common::id::{ApplicationId, InstanceId, InstanceTypeName};
use common::instance::InstanceState;
use common::job::JobState;
use maud::{Markup, html};
use serde::Deserialize;

use super::{ApplicationPage, watch};
use crate::Console;
use crate::api_calls::{PageResult, Visitor};
use crate::graph::{Line, graph};
use crate::labels::{
    Tone, bytes, count_running, counted, current, latency, milli, missing, standing, state, time,
    word,
};
use crate::page::{FormResponse, NOTHING, Page, ask, form, go, page, sentence};

pub(super) fn routes() -> Router<Arc<Console>> {
    Router::new()
        .route("/apps/{application}", page(show))
        .route("/apps/{application}/restart", form(restart))
        .route("/apps/{application}/rollback", form(roll_back))
        .route("/apps/{application}/scale", form(scale))
}

/// How many of the newest jobs to search for that of the newest version.
const JOBS_SEARCHED: u64 = 10;

/// The time that graphs cover.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "snake_case")]
enum Range {
    Minutes,
    #[default]
    Hour,
    Day,
    Week,
    Month,
}

impl Range {
    /// Each range with its name, its length and the length of a step, in seconds.
    const ALL: [(Self, &str, u64, u64); 5] = [
        (Self::Minutes, "minutes", 600, 5),
        (Self::Hour, "hour", 3600, 60),
        (Self::Day, "day", 24 * 3600, 600),
        (Self::Week, "week", 7 * 24 * 3600, 3600),
        (Self::Month, "month", 30 * 24 * 3600, 4 * 3600),
    ];
}

#[derive(Clone, Debug, Default, Deserialize)]
struct OverviewQuery {
    #[serde(default)]
    last: Range,
}

async fn show(visitor: Visitor, id: ApplicationId, asked: OverviewQuery) -> PageResult<Page> {
    let (_, _, last, step) = Range::ALL
        .into_iter()
        .find(|(range, ..)| *range == asked.last)
        .unwrap_or(Range::ALL[1]);
    let statistics = StatisticsQuery {
        application: Some(id),
        last: Some(last),
        step: Some(step),
        by: None,
    };
    let by_instance = StatisticsQuery {
        last: Some(60),
        step: Some(60),
        by: Some(SeriesOf::Instance),
        ..statistics
    };
    let (shown, statistics, instances) = tokio::join!(
        ApplicationPage::of(&visitor, id),
        visitor.soon(visitor.get(&APPLICATIONS, (), &statistics)),
        visitor.soon(visitor.get(&APPLICATIONS, (), &by_instance)),
    );
    let shown = shown?;
    let explanation = explain(&visitor, &shown).await;
    let unfetched = unfetched(&visitor, &shown).await;
    let untried = untried(&visitor, &shown).await;
    Ok(shown
        .page("")
        .live(
            "trouble",
            html! { (unfetched) (trouble(&shown, explanation.as_ref())) (untried) },
        )
        .live("graphs", graphs(asked.last, statistics.as_ref()))
        .live("instances", versions(&shown, &uses(instances))))
}

/// The explanation of a problem; none if all is well.
async fn explain(visitor: &Visitor, shown: &ApplicationPage) -> Option<Explanation> {
    if !matches!(standing(&shown.view).0, Tone::Bad | Tone::Odd) {
        return None;
    }
    let query = WhyQuery {
        application: Some(shown.view.id),
        ..WhyQuery::default()
    };
    visitor.get(&EXPLAIN, (), &query).await.ok()
}

/// Why the repository of a new application could not be deployed.
async fn unfetched(visitor: &Visitor, shown: &ApplicationPage) -> Markup {
    if !shown.view.versions.is_empty() || !shown.may_change() {
        return NOTHING;
    }
    let repository = visitor.get(&REPOSITORY, shown.view.id, &NoQuery {}).await;
    let fetches = repository.map_or_else(|_| Vec::new(), |repository| repository.fetches);
    let failure = fetches.last().and_then(|fetch| fetch.failure.as_ref());
    html! {
        @if let Some(failure) = failure {
            section .trouble {
                h2 { "Could not deploy the repository" }
                p { (sentence(failure)) }
                a .button href=(shown.path("/repository")) { "View repository" }
            }
        }
    }
}

/// The outcome of the newest version, if it has never been current.
async fn untried(visitor: &Visitor, shown: &ApplicationPage) -> Markup {
    let view = &shown.view;
    let newest = view.versions.first();
    let newest = newest.filter(|newest| newest.is_untried && view.job.is_none());
    let Some(version) = newest else {
        return NOTHING;
    };
    let filter = JobFilter {
        application: Some(view.id),
        limit: Some(JOBS_SEARCHED),
        ..JobFilter::default()
    };
    let jobs = visitor.get(&jobs::LIST, (), &filter).await;
    let jobs = jobs.unwrap_or_default();
    let job = jobs.iter().find(|job| job.version == version.id);
    let failure = job.and_then(|job| job.failure.as_ref());
    let is_aborted = job.is_some_and(|job| job.state == JobState::Aborted);
    html! {
        p .note {
            @if let Some(failure) = failure {
                "Deployment of version " (version.number) " failed: " (sentence(&failure.message))
            } @else if is_aborted {
                "Deployment of version " (version.number) " was aborted."
            } @else {
                "Version " (version.number) " does not receive traffic."
            }
            @if let Some(job) = job { " " a href={ "/jobs/" (job.id) } { "View build" } }
        }
    }
}

/// The current problems, most direct cause first.
fn causes(view: &ApplicationView) -> Vec<Markup> {
    let current = current(view).into_iter();
    let instances = current.flat_map(|version| &version.instance_types);
    let instances = instances.flat_map(|one| one.instances.iter().map(move |it| (one, it)));
    let failed = instances.filter_map(|(one, it)| {
        let failure = it.failure.as_ref().map(|failure| &failure.message);
        let slow = it
            .is_overloaded
            .then_some("it is too slow for its load: scale it");
        let why = slow.or(it.unready.as_ref().or(failure).map(String::as_str))?;
        Some(html! { (one.name) "." (it.id) ": " (sentence(why)) })
    });
    let crons = view.failing_crons.iter().map(|cron| {
        let failures = usize::try_from(cron.failures).unwrap_or(usize::MAX);
        html! { "The cron " code { (cron.cron) } " has failed " (counted(failures, "time")) " in a row: " (sentence(&cron.outcome)) }
    });
    let backups = view.failing_backups.iter().map(|backup| {
        html! {
            "The last backup of " code { (backup.service) }
            @match &backup.failure {
                Some(why) => { " failed " (time(backup.at)) ": " (sentence(why)) },
                None => { " was made " (time(backup.at)) ", and the next one is overdue." },
            }
        }
    });
    let missing = view.services.iter().filter_map(|service| {
        let why = service.missing.as_ref()?;
        Some(html! { "The data of " code { (service.name) } " is missing: " (sentence(why)) })
    });
    missing.chain(failed).chain(crons).chain(backups).collect()
}

fn trouble(shown: &ApplicationPage, explanation: Option<&Explanation>) -> Markup {
    let view = &shown.view;
    let (tone, words) = standing(view);
    let causes = causes(view);
    html! {
        @if let Some(Explanation { lines, .. }) = explanation {
            section .trouble {
                h2 { (view.name) ": " (words) }
                @if !causes.is_empty() { ul { @for cause in &causes { li { (cause) } } } }
                details open[causes.is_empty()] {
                    summary { "Details" }
                    ul { @for line in lines { li { (sentence(line)) } } }
                }
                div .actions {
                    a .button href=(shown.path("/logs")) { "View logs" }
                    @if !view.failing_crons.is_empty() { a .button href=(shown.path("/crons")) { "View crons" } }
                    @if !view.failing_backups.is_empty() { a .button href=(shown.path("/services")) { "View services" } }
                    @if shown.may_change() && tone == Tone::Bad {
                        @if let Some(previous) = view.previous {
                            form method="post" action=(shown.path("/rollback")) {
                                (ask(&format!("Roll back to version {previous} and its settings?")))
                                button .main { "Roll back to version " (previous) }
                            }
                        }
                    }
                }
            }
        }
    }
}

fn graphs(range: Range, statistics: Option<&Statistics>) -> Markup {
    let series = statistics.and_then(|statistics| statistics.series.first());
    let points = series
        .map(|series| series.points.as_slice())
        .unwrap_or_default();
    let seconds = statistics.map_or(1, |statistics| (statistics.step.0 / 1000).max(1));
    let values = |value: fn(&Point) -> Option<u64>| points.iter().map(value).collect::<Vec<_>>();
    let line = |name, class, value| Line {
        name,
        class,
        values: values(value),
    };
    let per_second = |count: u64| format!("{}/s", milli(count * 1000 / seconds));
    let traffic = |count: u64| format!("{}/s", bytes(count / seconds));
    html! {
        div .ranges {
            @for (one, name, ..) in Range::ALL {
                a href={ "?last=" (name) } aria-current=[(one == range).then_some("true")] { (name) }
            }
        }
        div .graphs {
            (graph("Requests", &[
                line("", "first", |point| Some(point.requests)),
                line("errors", "second", |point| Some(point.errors)),
            ], per_second))
            (graph("Latency", &[
                line("median", "first", |point| point.median_us),
                line("p95", "second", |point| point.p95_us),
            ], latency))
            (graph("Traffic", &[
                line("out", "first", |point| Some(point.bytes_out)),
                line("in", "second", |point| Some(point.bytes_in)),
            ], traffic))
            (graph("Memory", &[line("", "first", |point| Some(point.memory))], bytes))
            (graph("CPU", &[line("", "first", |point| Some(point.cpu_milli))], milli))
        }
        (missing(statistics.map_or(&[][..], |statistics| &statistics.silent)))
    }
}

/// The figures of each instance for the last minute.
fn uses(statistics: Option<Statistics>) -> BTreeMap<InstanceId, Point> {
    let series = statistics
        .into_iter()
        .flat_map(|statistics| statistics.series);
    series
        .filter_map(|one| Some((one.instance?, *one.points.last()?)))
        .collect()
}

fn versions(shown: &ApplicationPage, uses: &BTreeMap<InstanceId, Point>) -> Markup {
    let versions = shown.view.versions.iter();
    let with_instances = versions.filter(|version| {
        let types = version.instance_types.iter();
        let mut instances = types.flat_map(|one| &one.instances);
        version.is_current || instances.any(|one| one.state != InstanceState::Stopped)
    });
    html! {
        @for version in with_instances {
            h2 { "Version " (version.number)
                @if version.is_current { " " span .hint { "current" } }
                @else if Some(version.number) == shown.view.previous { " " span .hint { "kept running for a rollback" } }
            }
            @for one in &version.instance_types { (instance_type(shown, version, one, uses)) }
        }
    }
}

fn instance_type(
    shown: &ApplicationPage,
    version: &VersionView,
    one: &InstanceTypeView,
    uses: &BTreeMap<InstanceId, Point>,
) -> Markup {
    let may_scale = shown.may_change() && version.is_current;
    html! {
        section .card {
            div .head {
                h3 { (one.name) }
                span { (count_running(one)) " of " (one.quantity) " running" }
                @if may_scale {
                    @for (quantity, sign, label) in [
                        (one.quantity.saturating_sub(1), "−", "Remove one instance"),
                        (one.quantity.saturating_add(1), "+", "Add one instance"),
                    ] {
                        @let ends = (quantity == 0).then(|| format!("Scale {} to 0? All of its instances will stop.", one.name));
                        form method="post" action=(shown.path("/scale")) {
                            @if let Some(ends) = &ends { (ask(ends)) }
                            input type="hidden" name="instance_type" value=(one.name);
                            input type="hidden" name="quantity" value=(quantity);
                            button .quiet aria-label={ (label) " of " (one.name) } { (sign) }
                        }
                    }
                }
            }
            @if !one.instances.is_empty() {
                table .rows {
                    thead { tr {
                        th { "Instance" } th { "State" } th { "Node" } th .wide { "Requests" }
                        th .wide { "Memory" } th .wide { "CPU" } th .wide { "Last change" }
                    } }
                    tbody { @for instance in &one.instances { (row(shown, instance, uses.get(&instance.id))) } }
                }
            }
        }
    }
}

fn row(shown: &ApplicationPage, instance: &InstanceView, uses: Option<&Point>) -> Markup {
    let tone = match instance.state {
        InstanceState::Running if instance.unready.is_some() || instance.is_overloaded => Tone::Odd,
        InstanceState::Running => Tone::Good,
        InstanceState::Failed | InstanceState::Lost => Tone::Bad,
        InstanceState::Registered | InstanceState::Stopped => Tone::Off,
        InstanceState::Allocated | InstanceState::Starting | InstanceState::Stopping => Tone::Busy,
    };
    let failure = instance.failure.as_ref().map(|failure| &failure.message);
    html! {
        tr {
            th scope="row" { a href={ (shown.path("/logs")) "?instance=" (instance.id) } { (instance.id) } }
            td {
                (state(tone, &word(&instance.state)))
                @if let Some(why) = instance.unready.as_ref().or(failure) { small { (why) } }
                @if instance.restarts > 0 { small { "Restarts: " (instance.restarts) } }
            }
            td { a href={ "/machines/" (instance.node) } { (instance.node) } }
            @if let Some(point) = uses {
                td .wide { (milli(point.requests * 1000 / 60)) "/s" }
                td .wide { (bytes(point.memory)) }
                td .wide { (milli(point.cpu_milli)) }
            } @else {
                td .wide { "–" } td .wide { "–" } td .wide { "–" }
            }
            td .wide { (time(instance.since)) }
        }
    }
}

async fn restart(visitor: Visitor, id: ApplicationId, _: NoQuery) -> PageResult<FormResponse> {
    watch(&visitor.change(&RESTART, id, &()).await?)
}

async fn roll_back(visitor: Visitor, id: ApplicationId, _: NoQuery) -> PageResult<FormResponse> {
    watch(&visitor.change(&ROLLBACK, id, &()).await?)
}

#[derive(Deserialize)]
struct Scale {
    instance_type: InstanceTypeName,
    quantity: u32,
}

async fn scale(visitor: Visitor, id: ApplicationId, scale: Scale) -> PageResult<FormResponse> {
    let quantities = BTreeMap::from([(scale.instance_type, scale.quantity)]);
    visitor
        .change(&SCALE, id, &ScaleRequest { quantities })
        .await?;
    go(format!("/apps/{id}"))
}
