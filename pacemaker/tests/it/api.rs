//! Access to the API, and the format of refusals.

use common::api::BODY_MAX_BYTES;
use common::assignment::{HeartReport, InstanceReport, Report};
use common::id::InstanceId;
use common::instance::{Failure, FailureCode, InstanceState, OUTPUT_TAIL_MAX_BYTES};
use reqwest::Method;
use serde_json::{Value, json};

use crate::harness::{NODE, Pacemaker, fresh, http_client, problem};
use crate::node::description;

#[tokio::test]
async fn request_without_a_known_token_is_refused_everywhere() {
    let (_directory, pacemaker) = fresh().await;

    // Each endpoint gets only one wrong token, because too many would be refused for another reason.
    let mut wrong_tokens = ["", "x", "administrator-token-0123456789abcdeF"].iter().cycle();
    for (method, path) in list_operations(&pacemaker).await {
        if is_public(&method, &path) || method == Method::HEAD {
            continue;
        }

        let url = format!("{}{path}", pacemaker.url);
        let http = http_client();
        let bare = http.request(method.clone(), &url).send().await.unwrap();
        if is_for_git(&path) {
            // Git asks the user for a password only if it gets this challenge.
            let challenge = bare.headers()["www-authenticate"].to_str().unwrap();
            assert!(challenge.starts_with("Basic "), "{challenge}");
            assert_eq!(bare.status(), 401, "{path}");
            continue;
        }

        assert_eq!(bare.headers()["www-authenticate"], "Bearer");
        assert_eq!(problem(bare).await, (401, "unauthenticated".to_owned()), "{path}");
        let request = http.request(method, &url).bearer_auth(wrong_tokens.next().unwrap());
        assert_eq!(problem(request.send().await.unwrap()).await.0, 401, "{path}");
    }

    let url = pacemaker.url.clone() + "/v1/applications";
    let basic = http_client().get(url).basic_auth("a", Some("b"));
    assert_eq!(problem(basic.send().await.unwrap()).await.0, 401);
}

#[tokio::test]
async fn large_report_in_which_every_instance_failed_is_accepted() {
    let (_directory, pacemaker) = fresh().await;
    let client = pacemaker.node();
    let node = client.register_node(&description(&pacemaker.url)).await.unwrap();
    let failed = |id| InstanceReport {
        id: InstanceId(id),
        state: InstanceState::Failed,
        port: None,
        pid: None,
        restarts: 1,
        failure: Some(Failure {
            code: FailureCode::Exited,
            message: "it ended".to_owned(),
            output_tail: "\u{1b}".repeat(OUTPUT_TAIL_MAX_BYTES),
            fields: common::instance::FailureFields::default(),
        }),
        unready: None,
        usage: None,
    };

    let report = Report {
        cluster: String::new(),
        node,
        heart: Some(HeartReport {
            incarnation: 1,
            sequence: 1,
            instances: (1..=200).map(failed).collect(),
            ..HeartReport::default()
        }),
        router: None,
    };

    assert!(serde_json::to_vec(&report).unwrap().len() > BODY_MAX_BYTES);
    client.report(&report).await.unwrap();
}

#[tokio::test]
async fn node_token_works_only_for_heart_and_router_endpoints() {
    let (_directory, pacemaker) = fresh().await;
    let allowed = [
        "POST /v1/nodes",
        "GET /v1/nodes/1/assignment",
        "POST /v1/reports",
        "GET /v1/routes",
        "POST /v1/jobs/1/log",
        "GET /v1/peer",
        "GET /v1/pacemakers",
        "GET /v1/routers/certificates",
        "POST /v1/clock",
        "POST /v1/shutdowns",
        "GET /v1/tunnels",
        "PUT /v1/nodes/1/tunnel",
        "GET /v1/door",
        "GET /v1/sessions/current",
        "DELETE /v1/sessions/current",
    ];
    // Where there are no certificates, a pacemaker is a node like others.
    // The endpoints of the account, its SSH keys and its approvals answer that a node has none.
    let allowed_under = [
        "/v1/approvals",
        "/v1/approvers",
        "/v1/packages/",
        "/v1/parts",
        "/v1/replicas/",
        "/v1/account",
        "/v1/ssh-keys",
    ];

    for (method, path) in list_operations(&pacemaker).await {
        let operation = format!("{method} {path}");
        let is_allowed = is_public(&method, &path)
            || allowed.contains(&&*operation)
            || allowed_under.iter().any(|under| path.starts_with(under));
        let answer = http_client()
            .request(method, format!("{}{path}?wait=false", pacemaker.url))
            .bearer_auth(NODE)
            .send()
            .await
            .unwrap();
        assert_eq!(answer.status() != 403, is_allowed, "{operation}");
    }
}

#[tokio::test]
async fn every_documented_operation_is_served_and_takes_no_other_method() {
    let (_directory, pacemaker) = fresh().await;

    for (method, path) in list_operations(&pacemaker).await {
        if is_for_git(&path) {
            continue;
        }
        let answer = pacemaker.request(method.clone(), &path).query(&[("wait", "false")]).send().await.unwrap();
        if !answer.status().is_success() && method != Method::HEAD {
            let (_, code) = problem(answer).await;
            assert!(code != "path_not_found" && code != "method_not_allowed", "{method} {path}: {code}");
        }
        let odd = pacemaker.request(Method::PATCH, &path).send().await.unwrap();
        assert_eq!(problem(odd).await, (405, "method_not_allowed".to_owned()));
    }
}

#[tokio::test]
async fn idempotency_key_is_documented_wherever_it_applies() {
    let (_directory, pacemaker) = fresh().await;
    let document = fetch_document(&pacemaker).await;
    let documented =
        document["paths"].as_object().unwrap().values().flat_map(|methods| methods.as_object().unwrap().values());
    let takes_key = |operation: &Value| {
        operation["parameters"].as_array().unwrap().iter().any(|parameter| parameter["name"] == "Idempotency-Key")
    };

    for ((method, path), operation) in list_operations(&pacemaker).await.into_iter().zip(documented) {
        if matches!(method, Method::GET | Method::HEAD) || is_for_git(&path) {
            assert!(!takes_key(operation), "{method} {path}");
            continue;
        }
        // An endpoint that reads the key refuses this overlong key before it does anything.
        let request = pacemaker.request(method.clone(), &path).header("pm-confirms", "yes");
        let answer = request.header("idempotency-key", "k".repeat(129)).send().await.unwrap();
        let is_refused = !answer.status().is_success() && problem(answer).await.1 == "idempotency_key_invalid";
        assert_eq!(is_refused, takes_key(operation), "{method} {path}");
    }
}

#[tokio::test]
async fn path_traversal_in_an_id_is_rejected() {
    let (_directory, pacemaker) = fresh().await;
    let long = "9".repeat(5_000);
    let tricks = [
        "..%2f..%2fetc%2fpasswd",
        "%2e%2e",
        "%2e%2e%2f1",
        "1%00",
        "1%2f..",
        "%ff%fe",
        "-1",
        "1;ls",
        "$(id)",
        "0x10",
        "99999999999999999999999",
        &long,
    ];

    for trick in tricks {
        for path in [
            format!("/v1/jobs/{trick}"),
            format!("/v1/jobs/{trick}/log"),
            format!("/v1/applications/{trick}"),
            format!("/v1/instances/{trick}/log"),
            format!("/v1/nodes/{trick}/assignment"),
            format!("/v1/packages/{trick}"),
        ] {
            let answer = raw_get(&pacemaker, &path).await;
            assert!(answer.starts_with("HTTP/1.1 404"), "{path}: {answer}");
            assert!(answer.contains("application/problem+json"), "{path}: {answer}");
        }
    }
    for path in ["/v1/jobs/../../etc/passwd", "/v1/packages/../identity.json", "//", "/v1"] {
        let answer = raw_get(&pacemaker, path).await;
        assert!(answer.starts_with("HTTP/1.1 404"), "{path}: {answer}");
    }
}

#[tokio::test]
async fn invalid_bodies_and_queries_get_problem_responses() {
    let (_directory, pacemaker) = fresh().await;
    let post = |path: &str| pacemaker.request(Method::POST, path);

    let answer = post("/v1/workspaces").body("{}").send().await.unwrap();
    assert_eq!(problem(answer).await, (415, "media_type".to_owned()));
    let answer = post("/v1/workspaces").json(&json!({"name": 1})).send().await.unwrap();
    assert_eq!(problem(answer).await, (400, "body_invalid".to_owned()));

    let odd = json!({"name": "a", "stub": "a", "color": "red"});
    let answer = post("/v1/workspaces").json(&odd).send().await.unwrap();
    assert_eq!(problem(answer).await, (400, "body_invalid".to_owned()));

    let bad_name = json!({"name": "a", "stub": "../x"});
    let answer = post("/v1/workspaces").json(&bad_name).send().await.unwrap();
    let text = answer.text().await.unwrap();
    assert!(text.contains("`stub` in the body is incomplete"), "{text}");

    let huge = json!({"name": "a".repeat(3 * 1024 * 1024), "stub": "a"});
    let answer = post("/v1/workspaces").json(&huge).send().await.unwrap();
    assert_eq!(problem(answer).await, (413, "body_too_large".to_owned()));

    let answer = pacemaker.request(Method::GET, "/v1/jobs?limit=many").send().await.unwrap();
    assert_eq!(problem(answer).await, (400, "query_invalid".to_owned()));
    for query in ["", "?job=1&application=1"] {
        let path = format!("/v1/why{query}");
        let answer = pacemaker.request(Method::GET, &path).send().await.unwrap();
        assert_eq!(problem(answer).await, (400, "query_invalid".to_owned()));
    }

    let keyed = post("/v1/workspaces").header("idempotency-key", "k".repeat(129));
    let answer = keyed.json(&json!({"name": "a", "stub": "a"})).send().await.unwrap();
    assert_eq!(problem(answer).await, (400, "idempotency_key_invalid".to_owned()));

    let report = json!({"node": 77});
    let answer = post("/v1/reports").json(&report).send().await.unwrap();
    assert_eq!(problem(answer).await, (404, "node_not_found".to_owned()));

    let answer = pacemaker.request(Method::GET, "/v1/jobs/77/log").send().await.unwrap();
    assert_eq!(problem(answer).await, (404, "job_not_found".to_owned()));
}

#[tokio::test]
async fn workspace_is_made_once_per_key_and_once_per_stub() {
    let (_directory, pacemaker) = fresh().await;
    let client = pacemaker.administrator();
    let body = serde_json::from_value(json!({"name": "Test", "stub": "test"})).unwrap();

    let created = client.create_workspace(&body, "one").await.unwrap();
    let again = client.create_workspace(&body, "one").await.unwrap();
    let other = serde_json::from_value(json!({"name": "Another", "stub": "test"})).unwrap();
    let refused = client.create_workspace(&other, "two").await.unwrap_err();

    assert_eq!(created, again);
    assert_eq!(refused.problem().unwrap().code, "workspace_exists");
    let stubs: Vec<String> =
        client.workspaces().await.unwrap().iter().map(|workspace| workspace.stub.to_string()).collect();
    assert_eq!(stubs, ["default", "test"]);
}

#[tokio::test]
async fn metrics_and_health_need_no_token() {
    let (_directory, pacemaker) = fresh().await;
    pacemaker.administrator().cluster().await.unwrap();

    let get = async |path: &str| {
        let answer = http_client().get(format!("{}{path}", pacemaker.url)).send().await.unwrap();
        assert_eq!(answer.status(), 200);
        answer.text().await.unwrap()
    };

    assert_eq!(get("/healthz").await, "ok\n");
    let text = get("/metrics").await;
    for name in ["pm_pacemaker_raft_flush_seconds", "pm_pacemaker_proposals_total", "/v1/cluster"] {
        assert!(text.contains(name), "{name}: {text}");
    }
    assert_eq!(text.matches("# EOF").count(), 1);
}

async fn fetch_document(pacemaker: &Pacemaker) -> Value {
    http_client().get(format!("{}/v1/openapi.json", pacemaker.url)).send().await.unwrap().json().await.unwrap()
}

/// True for Git's endpoints, which answer in text because Git does not show problem documents to users.
fn is_for_git(path: &str) -> bool {
    path.starts_with("/git/")
}

/// True for operations that need no token. Joining and logging in present other credentials instead.
fn is_public(method: &Method, path: &str) -> bool {
    let operation = format!("{method} {path}");
    let without_token = [
        "GET /readyz",
        "GET /v1/openapi.json",
        "POST /v1/join",
        "GET /v1/provider",
        "POST /v1/sessions",
        "POST /v1/invitations/user",
        // An approver sends the credentials of a login.
        "POST /v1/approvals/1",
        // A hook presents its signature.
        "POST /v1/hooks/1",
        // A registry's hook only tells the cluster where to look.
        "POST /v1/registry-hook",
    ];
    without_token.contains(&&*operation)
}

/// Every operation of the OpenAPI document in its order, its parameters filled in.
async fn list_operations(pacemaker: &Pacemaker) -> Vec<(Method, String)> {
    let document = fetch_document(pacemaker).await;
    let mut operations = Vec::new();
    for (path, methods) in document["paths"].as_object().unwrap() {
        let path = path
            .replace("{digest}", &"0".repeat(64))
            .replace("{action}", "start")
            .replace("{application}", "1")
            .replace("{version}", "1")
            .replace("{instance}", "1")
            .replace("{node}", "1")
            .replace("{channel}", "1")
            .replace("{drain}", "1")
            .replace("{approval}", "1")
            .replace("{registry}", "ghcr.io")
            .replace("{offer}", "small")
            .replace("{repository}", "shop.git")
            .replace("{job}", "1")
            .replace("{person}", "ada")
            .replace("{run}", "1")
            .replace("{service}", "db")
            .replace("{number}", "1")
            .replace("{domain}", "example.com")
            .replace("{hostname}", "example.com")
            .replace("{token}", "1")
            .replace("{key}", "1")
            .replace("{session}", "1")
            .replace("{workspace}", "trial");
        for method in methods.as_object().unwrap().keys() {
            let method = method.to_ascii_uppercase().parse().unwrap();
            operations.push((method, path.clone()));
        }
    }

    assert!(operations.len() > 20);
    operations
}

/// A request whose path no client library has tidied up.
async fn raw_get(pacemaker: &Pacemaker, path: &str) -> String {
    use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};

    let address = pacemaker.url.trim_start_matches("http://");
    let mut stream = tokio::net::TcpStream::connect(address).await.unwrap();
    let request = format!(
        "GET {path} HTTP/1.1\r\nhost: x\r\nauthorization: Bearer {}\r\nconnection: close\r\n\r\n",
        crate::harness::ADMINISTRATOR
    );
    stream.write_all(request.as_bytes()).await.unwrap();
    let mut answer = Vec::new();
    stream.read_to_end(&mut answer).await.unwrap();
    String::from_utf8_lossy(&answer).into_owned()
}
