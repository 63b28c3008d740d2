//! The workers of the current release, each with its state and its last error.

use common::api::{ApplicationView, InstanceTypeView};
use common::diagnosis::variables_to_set;
use common::instance::InstanceState;
use maud::{Html, html};

use super::ApplicationPage;
use crate::labels::{Tone, current, pluralize, state, time, type_state};
use crate::output::cause;
use crate::page::sentence;

pub(super) fn section(app: &ApplicationPage) -> Html {
    let types = current(&app.view).map_or(&[][..], |release| &release.instance_types);
    let workers: Vec<_> = types.iter().filter(|instance_type| instance_type.is_worker).collect();

    html! {
        h2 { "Workers" }
        @if workers.is_empty() {
            p .empty {
                "No workers yet. " a href="/manual/docs/applications/workers.md" { "A worker" }
                " is a process that takes no requests, such as one that works through a queue."
            }
        } @else {
            table .rows {
                thead { tr { th { "Worker" } th { "State" } th { "Last error" } } }
                tbody { @for worker in workers {
                    tr {
                        th scope="row" { a href={ (app.path("/logs")) "?type=" (worker.name) } { (worker.name) } }
                        td { (status(&app.view, worker)) }
                        td { (last_error(app, worker)) }
                    }
                } }
            }
        }
    }
}

fn status(view: &ApplicationView, worker: &InstanceTypeView) -> Html {
    let is_stopped = view.stopped.is_some() || view.has_older_queue;
    let restarts: usize =
        worker.instances.iter().map(|instance| usize::try_from(instance.restarts).unwrap_or_default()).sum();
    let finishing = view.finishing.iter().filter(|finishing| finishing.instance_type == worker.name);

    html! {
        @if is_stopped {
            (state(Tone::Off, "Stopped"))
        } @else if worker.is_unscaled_worker {
            (state(Tone::Off, "No instances"))
            small { "Scale it in the overview to start it." }
        } @else {
            (type_state(worker))
        }
        @if restarts > 0 { small { "Restarted " (pluralize(restarts, "time")) } }
        @for old in finishing {
            small {
                "An instance of release " (old.version) " is finishing its work. Its grace period ends "
                (time(old.deadline)) "."
            }
        }
    }
}

/// The most recent failure of the worker's instances. An instance forgets a failure once it has run well for a while.
fn last_error(app: &ApplicationPage, worker: &InstanceTypeView) -> Html {
    let failures = worker.instances.iter().filter_map(|instance| Some((instance, instance.failure.as_ref()?)));
    if let Some((instance, failure)) = failures.max_by_key(|(instance, _)| instance.since) {
        return html! {
            (cause(&failure.output_tail))
            small { (sentence(&failure.message)) }
            @for name in variables_to_set(&failure.output_tail) {
                small { a href={ (app.path("/variables")) "?name=" (name) } { "Set the variable " (name) } }
            }
            small {
                (time(instance.since)) " · "
                a href={ (app.path("/logs")) "?instance=" (instance.id) } { "View logs" }
            }
        };
    }

    if let Some(lost) = worker.instances.iter().find(|instance| instance.state == InstanceState::Lost) {
        return html! { a href={ "/machines/" (lost.node) } { "Its node" } " is down." small { (time(lost.since)) } };
    }

    let Some(killed) = app.view.killed.iter().rfind(|killed| killed.instance_type == worker.name) else {
        return html! { "–" };
    };
    html! {
        "An instance was killed, because it was still running after its grace period of " (killed.kill.grace) "."
        small { (time(killed.kill.at)) }
    }
}
