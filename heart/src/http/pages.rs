//! The routes with which the leader requests a page from an instance, and kills an instance that hangs.

use axum::extract::{Path, State};
use axum::routing::post;
use axum::{Json, Router};
use common::api::conditions::{KILL_HUNG, PageResponse, REQUEST_PAGE};
use common::id::InstanceId;
use node::page_search::{PageSearch, SearchedPage};

use crate::instances::execute::Executor;

pub(super) fn routes(executor: Executor) -> Router {
    Router::new().route(REQUEST_PAGE, post(get_page)).route(KILL_HUNG, post(kill)).with_state(executor)
}

async fn get_page(
    State(executor): State<Executor>,
    Path(instance): Path<InstanceId>,
    Json(search): Json<PageSearch>,
) -> Json<SearchedPage> {
    let server = executor.servers.lock().get(&instance).cloned();
    let mut page = match server {
        Some(server) => server.get(&search).await,
        // Not an error of this route, because the leader lets a release pass if it cannot ask the heart.
        None => {
            let description = "no response (its process is not running)".to_owned();
            SearchedPage { response: PageResponse { description, ..PageResponse::default() }, is_installer: false }
        }
    };

    if !page.response.works() {
        page.response.output_tail = executor.final_output(instance).await;
    }
    Json(page)
}

async fn kill(
    State(executor): State<Executor>,
    Path(instance): Path<InstanceId>,
    Json(reason): Json<String>,
) -> Json<bool> {
    let run = executor.servers.lock().get(&instance).map(|server| server.run);
    let Some(run) = run else {
        return Json(false);
    };
    Json(executor.kill_hung(instance, run, reason).await)
}

#[cfg(test)]
mod tests {
    use common::api::conditions::PageRequest;
    use common::time::Span;

    use super::*;
    use crate::tests::samples;

    #[tokio::test]
    async fn page_of_a_process_that_has_ended_does_not_work() {
        let temp_dir = tempfile::tempdir().unwrap();
        let (executor, _events) = samples::executor(temp_dir.path());
        let request = PageRequest { host: "shop.test".to_owned(), path: "/".to_owned(), timeout: Span::seconds(5) };
        let search = serde_json::from_str(&serde_json::to_string(&request).unwrap()).unwrap();

        let Json(page) = get_page(State(executor), Path(InstanceId(1)), Json(search)).await;

        let response: PageResponse = serde_json::from_str(&serde_json::to_string(&page).unwrap()).unwrap();
        assert!(response.is_error() && !response.has_timed_out);
    }
}
