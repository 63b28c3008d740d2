//! An application's name works in the paths that take its number, and reveals nothing to other workspaces.

use common::api::tokens::{CREATE, CreateToken};
use common::digest::Digest;
use common::rights::UserRole;
use reqwest::Method;
use serde_json::{Value, json};

use crate::deploy::{start_deploy, wait_for_job};
use crate::harness::{Pacemaker, eventually, fresh, http_client, problem};
use crate::node::FakeNode;

async fn deploy_hello(pacemaker: &Pacemaker) {
    let client = pacemaker.administrator();
    let job = start_deploy(&client, b"first").await;
    wait_for_job(&client, job).await;
}

/// Creates another workspace, and returns the secret of a token for it.
async fn add_neighbor(pacemaker: &Pacemaker) -> &'static str {
    let workspace = pacemaker.request(Method::POST, "/v1/workspaces").json(&json!({"name": "Other", "stub": "other"}));
    assert!(workspace.send().await.unwrap().status().is_success());
    let neighbor = "the secret of a token for another workspace";
    let token = CreateToken {
        name: "neighbor".to_owned(),
        hash: Digest::of(neighbor.as_bytes()),
        role: UserRole::Operator,
        workspace: Some("other".parse().unwrap()),
        other_workspaces: Vec::new(),
        domains_only: false,
        application: None,
        whole_cluster: false,
        ttl: None,
    };
    pacemaker.administrator().change(&CREATE, (), &token, None).await.unwrap();
    neighbor
}

/// G17
#[tokio::test]
async fn name_reads_and_changes_an_application() {
    let (_directory, pacemaker) = fresh().await;
    let _node = FakeNode::start(&pacemaker.node(), &pacemaker.url).await;
    deploy_hello(&pacemaker).await;

    for name in ["1", "hello", "Hello", "hello@default", "hello%40default"] {
        let response = pacemaker.request(Method::GET, &format!("/v1/applications/{name}")).send().await.unwrap();
        assert_eq!(response.json::<Value>().await.unwrap()["name"], "hello", "{name}");
    }
    for prefix in ["/v1-dry-run", "/v1"] {
        let request = pacemaker.request(Method::PUT, &format!("{prefix}/applications/hello/scale"));
        let response = request.json(&json!({"quantities": {"web": 3}})).send().await.unwrap();
        assert!(response.status().is_success(), "{prefix}: {}", response.status());
    }

    let unknown = pacemaker.request(Method::GET, "/v1/applications/hello@other/problems").send().await.unwrap();
    assert_eq!(problem(unknown).await, (404, "application_not_found".to_owned()));
    let in_query = pacemaker.request(Method::GET, "/v1/why?application=hello").send().await.unwrap();
    assert!(in_query.text().await.unwrap().contains("/v1/applications/NAME"));
}

#[tokio::test]
async fn name_does_not_reveal_an_application_to_a_caller_without_access() {
    let (_directory, pacemaker) = fresh().await;
    let _node = FakeNode::start(&pacemaker.node(), &pacemaker.url).await;
    deploy_hello(&pacemaker).await;

    let neighbor = add_neighbor(&pacemaker).await;

    let send = async |method: &Method, path: &str, secret: &str| {
        let request = http_client().request(method.clone(), format!("{}{path}", pacemaker.url));
        let response = request.bearer_auth(secret).send().await.unwrap();
        (response.status().as_u16(), response.text().await.unwrap())
    };
    let requests = [
        (Method::GET, "/v1/applications/NAME"),
        (Method::GET, "/v1/applications/NAME@default/problems"),
        (Method::PUT, "/v1-dry-run/applications/NAME/scale"),
        (Method::DELETE, "/v1/applications/NAME/services/db/sessions/1"),
    ];

    for (method, path) in &requests {
        for (secret, status) in [(neighbor, 404), ("not a token", 401)] {
            let hidden = send(method, &path.replace("NAME", "hello"), secret).await;
            let missing = send(method, &path.replace("NAME", "nothing"), secret).await;

            assert_eq!(hidden, missing, "{path}");
            assert_eq!(hidden.0, status, "{path}");
        }
    }
}

#[tokio::test]
async fn problems_do_not_reveal_an_application_to_another_workspace() {
    let (_directory, pacemaker) = fresh().await;
    // Nothing answers the leader's probes at this address, so the node is down when its reports end.
    let node = FakeNode::start(&pacemaker.node(), &format!("http://{}", testing::reserved_address())).await;
    deploy_hello(&pacemaker).await;
    let neighbor = add_neighbor(&pacemaker).await;

    drop(node);
    eventually("the administrator sees a problem", || async {
        let response = pacemaker.request(Method::GET, "/v1/problems").send().await.unwrap();
        let problems: Vec<Value> = response.json().await.unwrap();
        problems.iter().any(|listed| listed["kind"] == "node_down" && listed["at"].is_u64()).then_some(())
    })
    .await;

    for query in ["", "?workspace=default", "?name=hello"] {
        let request = http_client().get(format!("{}/v1/problems{query}", pacemaker.url));
        let response = request.bearer_auth(neighbor).send().await.unwrap();
        assert_eq!(response.text().await.unwrap(), "[]", "{query}");
    }
}
