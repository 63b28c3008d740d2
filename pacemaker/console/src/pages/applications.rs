//! The list of applications, below their worst problems.

use crate::icons::{icon, release_icon};
use std::cmp::Ordering;
use std::collections::BTreeMap;
use std::sync::Arc;

use axum::Router;
use common::api::NoQuery;
use common::api::application_problems::{ApplicationProblem, OF_ALL, ProblemKind, ProblemSeverity};
use common::api::applications::LIST;
use common::api::protection::REQUESTS;
use common::api::statistics::{APPLICATIONS, Point, StatisticsQuery};
use common::api::{ApplicationFilter, ApplicationView};
use common::id::{ApplicationId, NodeId};
use common::rights::UserRole;
use common::size::ByteSize;
use maud::{Html, html};
use serde::{Deserialize, Serialize};

use crate::api_calls::{PageResult, Visitor};
use crate::graph::{has_request_count, is_measured, sparkline};
use crate::labels::{
    Status, Tone, app_status, author, current, milli, missing, pluralize, state, time, variant_label, wrapping,
};
use crate::output::cause;
use crate::page::{Page, Section, page, sentence};
use crate::rights::Rights;
use crate::{Console, problems, remedies};

pub(super) fn routes() -> Router<Arc<Console>> {
    Router::new().route("/", page(list))
}

/// The time that the small graphs cover, in seconds.
const SUMMARY_SECONDS: u64 = 1800;

/// The largest number of applications for which the list shows figures; `pm top` has them for more.
const FIGURES_MAX: usize = 300;

/// The most problems above the list. The rows of all applications with problems are marked.
const PROBLEMS_SHOWN: usize = 5;
/// The most further problems that get a line each. More would push the list of applications off the screen.
const PROBLEMS_LINKED: usize = 10;

/// The column that the list is sorted by. Figures and times descend.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
enum SortColumn {
    Name,
    #[default]
    State,
    Requests,
    Memory,
    Deployed,
}

#[derive(Clone, Debug, Default, Deserialize)]
struct ListQuery {
    #[serde(default)]
    sort: SortColumn,
}

/// An application in the list.
struct ApplicationRow<'a> {
    view: &'a ApplicationView,
    tone: Tone,
    label: String,
    has_failed_deployment: bool,
    points: &'a [Point],
}

/// The rank of a row in the order by state. The fields are compared from top to bottom, and the lowest rank is first.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct Urgency {
    tone: Tone,
    /// False sorts first, so a broken application comes before one in which only the last deployment has failed.
    is_intact: bool,
}

impl ApplicationRow<'_> {
    /// Orders by urgency. All healthy states are equal, so that a row does not move during a deployment.
    fn urgency(&self) -> Urgency {
        let tone = if self.has_failed_deployment { Tone::Bad } else { self.tone };
        Urgency { tone: tone.min(Tone::Busy), is_intact: self.tone != Tone::Bad }
    }

    fn compare(&self, other: &Self, column: SortColumn) -> Ordering {
        let last = |row: &Self| row.points.last().copied().unwrap_or_default();
        let deployed = |row: &Self| current(row.view).map(|version| version.created);
        let name = |row: &Self| (row.view.name.to_lowercase(), row.view.workspace.clone());

        let order = match column {
            SortColumn::Name => Ordering::Equal,
            SortColumn::State => self.urgency().cmp(&other.urgency()),
            SortColumn::Requests => last(other).requests.cmp(&last(self).requests),
            SortColumn::Memory => last(other).memory.cmp(&last(self).memory),
            SortColumn::Deployed => deployed(other).cmp(&deployed(self)),
        };
        order.then_with(|| name(self).cmp(&name(other)))
    }
}

fn application_rows<'a>(
    views: &'a [ApplicationView],
    problems: &[ApplicationProblem],
    points: &BTreeMap<ApplicationId, &'a [Point]>,
) -> Vec<ApplicationRow<'a>> {
    let row = |view: &'a ApplicationView| {
        let own: Vec<_> = problems.iter().filter(|problem| problem.application == view.id).cloned().collect();
        let Status { tone, label } = app_status(view, &own);
        ApplicationRow {
            view,
            tone,
            label,
            has_failed_deployment: own.iter().any(|problem| problem.kind == ProblemKind::FailedDeployment),
            points: points.get(&view.id).copied().unwrap_or_default(),
        }
    };
    views.iter().map(row).collect()
}

/// The worst problems with their remedies. A release that failed next to a running one is only marked in its row.
fn worst_problems(problems: &[ApplicationProblem], views: &[ApplicationView], rights: &Rights) -> Html {
    let urgent: Vec<_> = problems
        .iter()
        .filter(|problem| problem.concerns_current_release() || problem.severity == ProblemSeverity::Outage)
        .filter_map(|problem| Some((problem, views.iter().find(|view| view.id == problem.application)?)))
        .collect();

    html! {
        @for &(problem, view) in urgent.iter().take(PROBLEMS_SHOWN) {
            section .trouble {
                h2 {
                    (view.name) ": " (remedies::title(problem))
                    @if let Some(at) = problem.at { " (" (time(at)) ")" }
                }
                (cause(&problem.output))
                @if !problem.detail.is_empty() { p { (sentence(&problem.detail)) } }
                (remedies::buttons(problem, view, rights))
            }
        }
        (further_problems(urgent.get(PROBLEMS_SHOWN..).unwrap_or_default()))
    }
}

/// The problems that have no box, each as a link to the overview of its application.
fn further_problems(further: &[(&ApplicationProblem, &ApplicationView)]) -> Html {
    let omitted = further.len().saturating_sub(PROBLEMS_LINKED);

    html! {
        @if !further.is_empty() {
            div .trouble {
                h2 { (pluralize(further.len(), "more problem")) }
                ul {
                    @for &(problem, view) in further.iter().take(PROBLEMS_LINKED) {
                        li { a href={ "/apps/" (view.id) } { (view.name) ": " (remedies::title(problem)) } }
                    }
                }
                @if omitted > 0 { p { "The applications that are marked below have " (omitted) " more." } }
            }
        }
    }
}

async fn list(visitor: Visitor, (): (), query: ListQuery) -> PageResult<Page> {
    let filter = ApplicationFilter::default();
    let statistics = StatisticsQuery { last: Some(SUMMARY_SECONDS), step: Some(60), ..StatisticsQuery::default() };
    let (requests, views, problems, statistics, rights, cluster_problems) = tokio::join!(
        visitor.best_effort(visitor.get(&REQUESTS, (), &NoQuery {})),
        visitor.get(&LIST, (), &filter),
        visitor.get(&OF_ALL, (), &filter),
        visitor.best_effort(visitor.get(&APPLICATIONS, (), &statistics)),
        visitor.rights(),
        problems::load(&visitor),
    );
    let views = views?;
    let problems = problems?;
    let rights = rights?;

    let silent = statistics.as_ref().map_or(&[][..], |statistics| &statistics.silent);
    // Each change of a figure sends the whole list to every open page, so a long list has no figures.
    let figures = if views.len() <= FIGURES_MAX { statistics.as_ref() } else { None };
    let points: BTreeMap<_, _> = figures
        .into_iter()
        .flat_map(|statistics| &statistics.series)
        .map(|series| (series.application, &series.points[..]))
        .collect();

    let mut rows = application_rows(&views, &problems, &points);
    rows.sort_by(|a, b| a.compare(b, query.sort));

    // Managed database servers are folded away while they work.
    let is_folded = |row: &ApplicationRow<'_>| row.view.is_server && row.tone != Tone::Bad;
    let (servers, apps): (Vec<_>, Vec<_>) = rows.into_iter().partition(is_folded);

    let may_deploy = rights.in_any_workspace(UserRole::Developer);
    let page = Page::new(Section::Applications, "Applications").part(html! {
        div .head {
            h1 { "Applications" }
            span .space {}
            input type="search" placeholder="Filter" aria-label="Filter applications" data-filter="#list";
            @if may_deploy { a .button .main href="/new/catalog" { "New application" } }
        }
    });
    let notices = html! {
        (worst_problems(&problems, &views, &rights))
        @if !cluster_problems.is_empty() {
            p .trouble { "The cluster has problems. " a href="/machines" { "View problems" } }
        }
        (super::approvals::waiting(&requests.unwrap_or_default()))
    };
    let page = page.live("problems", notices);

    let next_steps = super::administration::next_steps(&visitor, &rights).await;
    if views.is_empty() {
        return Ok(page.live("list", empty_state(may_deploy)).live("setup", next_steps));
    }

    let tables = html! {
        (table(&apps, query.sort, silent))
        (missing(silent))
        @if !servers.is_empty() {
            details .below {
                summary { "Database servers (" (servers.len()) ")" }
                (table(&servers, query.sort, silent))
            }
        }
    };
    Ok(page.live("list", tables).live("setup", next_steps))
}

fn table(rows: &[ApplicationRow<'_>], sort: SortColumn, silent: &[NodeId]) -> Html {
    let first_workspace = rows.first().map(|row| &row.view.workspace);
    let has_workspaces = rows.iter().any(|row| Some(&row.view.workspace) != first_workspace);
    let header = |column: SortColumn, label: &str| {
        let is_numeric = !matches!(column, SortColumn::Name | SortColumn::State);
        let direction = if is_numeric { "descending" } else { "ascending" };
        html! {
            th .wide[is_numeric] aria-sort=[(column == sort).then_some(direction)] {
                a href={ "?sort=" (variant_label(&column)) } { (label) }
            }
        }
    };

    html! {
        table .rows .roomy {
            thead { tr {
                (header(SortColumn::Name, "Application"))
                (header(SortColumn::State, "State"))
                (header(SortColumn::Requests, "Requests"))
                (header(SortColumn::Memory, "Memory"))
                (header(SortColumn::Deployed, "Current release"))
            } }
            tbody { @for row in rows {
                @let view = row.view;
                @let memory = row.points.last().filter(|point| is_measured(point));
                tr data-text={ (view.name) " " (view.workspace) } {
                    th scope="row" {
                        span .symbol { (release_icon(current(view).or_else(|| view.versions.first()))) }
                        a .row href={ "/apps/" (view.id) } { (view.name) }
                        @if has_workspaces { " " span .tag { (view.workspace) } }
                        @if let Some(url) = view.urls.first() {
                            small .wide { (wrapping(url.split('/').nth(2).unwrap_or(url))) }
                        }
                    }
                    td {
                        @if view.current.is_some() || !row.has_failed_deployment { (state(row.tone, &row.label)) " " }
                        @if row.has_failed_deployment { (state(Tone::Bad, "Deployment failed")) }
                    }
                    td .wide { (requests(row.points, silent)) }
                    td .wide { @match memory { Some(point) => (ByteSize(point.memory)), None => "–" } }
                    td .wide { (version(view)) }
                }
            } }
        }
    }
}

fn requests(points: &[Point], silent: &[NodeId]) -> Html {
    let request_count = |point: &Point| has_request_count(point, silent).then_some(point.requests);
    let Some(newest) = points.last().and_then(request_count) else {
        return html! { small { "–" } };
    };

    html! {
        (sparkline(&points.iter().map(request_count).collect::<Vec<_>>(), "Requests in the last half hour"))
        span .figure { (milli(newest * 1000 / 60)) "/s" }
    }
}

fn version(view: &ApplicationView) -> Html {
    let Some(version) = current(view) else {
        return html! { "–" };
    };

    let revision = if version.repeats.is_none() { version.revision.as_ref() } else { None };
    let by = revision.map(|revision| revision.author.as_str()).or_else(|| version.by.as_deref().map(author));

    html! {
        span title=[version.revision.as_ref()] { "Release " (version.number) }
        small { (time(version.created)) @if let Some(by) = by { " by " (by) } }
    }
}

fn empty_state(may_deploy: bool) -> Html {
    html! {
        div .empty {
            @if may_deploy {
                (icon("image"))
                h2 { "Deploy your first application" }
                p {
                    a href="/new/catalog" { "Install a ready one" } ", "
                    a href="/new/archive" { "upload your project" } ", or "
                    a href="/new/repository" { "deploy a repository" } "."
                }
            } @else {
                p {
                    "You do not have access to any applications yet. An administrator can grant it under "
                    b { "Users" } "."
                }
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use serde_json::{from_value, json};

    use super::*;

    #[test]
    fn problems_without_a_box_are_named_and_linked() {
        let view: ApplicationView =
            from_value(json!({"id": 7, "name": "shop", "workspace": "default", "versions": [], "urls": []})).unwrap();
        let problem: ApplicationProblem = from_value(json!({
            "application": 7, "kind": "failed_cron", "severity": "incident", "summary": "the cron failed",
        }))
        .unwrap();

        let one = further_problems(&[(&problem, &view)]).into_string();
        let many = further_problems(&[(&problem, &view); PROBLEMS_LINKED + 2]).into_string();

        assert!(one.contains(r#"<a href="/apps/7">shop: The cron failed</a>"#), "{one}");
        assert_eq!(many.matches("<li>").count(), PROBLEMS_LINKED);
        assert!(many.contains("have 2 more"), "{many}");
        assert_eq!(further_problems(&[]).into_string(), "");
    }
}
