//! At every endpoint, a resource for which the caller has no role looks like a resource that does not exist.

use std::collections::BTreeMap;

use common::api::sessions::{LOG_IN, LOG_OUT, LogInProof, LogInRequest};
use common::api::tokens::CreateToken;
use common::api::users::{INVITE, InviteUser};
use common::api::{
    CreateWorkspace, DeployRequest, applications, cluster, domains, repositories, services, settings, tokens, users,
};
use common::digest::Digest;
use common::id::{ApplicationId, WorkspaceStub};
use common::rights::UserRole;
use common::secret::Secret;
use common::time::Span;
use pacemaker_client::Client;
use reqwest::Method;
use serde_json::{Value, json};

use super::rights::PERMISSIONS;
use crate::deploy::{MANIFEST, upload, wait_for_job};
use crate::harness::{fresh, http_client};
use crate::node::FakeNode;

const PASSWORD: &str = "four green words";

/// The names that a request refers to. These strings appear in no other response.
struct Names {
    workspace: &'static str,
    application: &'static str,
    /// The ID of the application, its job, its instance and its run.
    number: String,
    package: Digest,
}

impl Names {
    fn in_path(&self, path: &str) -> String {
        let names = [
            ("{workspace}", self.workspace),
            ("{repository}", self.application),
            ("{digest}", self.package.as_str()),
            ("{action}", "stop"),
            ("{version}", "1"),
            ("{offer}", "small"),
            ("{service}", "db"),
            ("{person}", "ada"),
            ("{tool}", "node"),
            ("{node}", "1"),
        ];
        let path = names.iter().fold(path.to_owned(), |path, (name, value)| path.replace(name, value));
        let host = format!("web.{}.{}.localhost", self.application, self.workspace);
        let path = path.replace("{domain}", &host).replace("{hostname}", &host);

        let numbers = [
            "{application}",
            "{job}",
            "{instance}",
            "{run}",
            "{token}",
            "{session}",
            "{channel}",
            "{drain}",
            "{registry}",
        ];
        numbers.iter().fold(path, |path, name| path.replace(name, &self.number))
    }

    /// The body for the endpoint at `path`, if that endpoint takes names in its body.
    fn in_body(&self, path: &str) -> Option<Value> {
        let workspace = self.workspace;
        let application = self.application;
        let number: u64 = self.number.parse().unwrap();
        let hash = Digest::of(b"another secret");
        let manifest = MANIFEST.replace("hello", application);

        let bodies = [
            (
                applications::DEPLOY.path,
                json!({"workspace": workspace, "manifest": manifest, "source": self.package, "promote": true}),
            ),
            (applications::COPY.path, json!({ "workspace": workspace })),
            (settings::CHANGE.path, json!({"workspace": workspace, "application": application, "changes": []})),
            (
                services::ADD.path,
                json!({"workspace": workspace, "application": application, "service": "db", "plugin": "small"}),
            ),
            (services::ATTACH.path, json!({"of": {"application": number, "service": "db"}})),
            (
                repositories::CONNECT.path,
                json!({"workspace": workspace, "application": application, "url": "https://example.com/a/b.git"}),
            ),
            (tokens::CREATE.path, json!({"name": "new", "hash": hash, "role": "viewer", "workspace": workspace})),
            (users::SET_ROLE.path, json!({"person": "ada", "role": "viewer", "workspace": workspace})),
            (
                common::api::notifications::ADD.path,
                json!({"kind": "slack", "address": "https://localhost/", "scope": {"workspace": workspace}}),
            ),
            (domains::ADD.path, json!({})),
        ];

        bodies.into_iter().find(|(endpoint, _)| *endpoint == path).map(|(_, body)| body)
    }

    /// The response with these names masked and all digits removed, so that two responses can be compared.
    async fn masked_response(&self, request: reqwest::RequestBuilder) -> String {
        let answer = request.send().await.unwrap();
        let offset = answer.headers().get("upload-offset").cloned();
        let head = format!("{} {offset:?} ", answer.status());
        let text = head + &answer.text().await.unwrap();
        [self.workspace, self.application, self.package.as_str()]
            .iter()
            .fold(text, |text, name| text.replace(name, "NAME"))
            .replace(|letter: char| letter.is_ascii_digit(), "")
    }
}

/// A token for one workspace.
async fn create_workspace_token(client: &Client, name: &str, role: UserRole, workspace: &str) -> String {
    let request = CreateToken {
        name: name.to_owned(),
        hash: Digest::of(name.as_bytes()),
        role,
        workspace: Some(WorkspaceStub::parse(workspace).unwrap()),
        other_workspaces: Vec::new(),
        domains_only: false,
        application: None,
        whole_cluster: false,
        ttl: None,
    };
    client.change(&tokens::CREATE, (), &request, None).await.unwrap();
    name.to_owned()
}

/// Logs in a user who has no role, and returns the session's secret.
pub(super) async fn user_without_a_role(client: &Client) -> String {
    let invitation = "an invitation of more than 32 characters";
    let invite = InviteUser {
        name: "ada".parse().unwrap(),
        hash: Digest::of(invitation.as_bytes()),
        ttl: Span::seconds(60),
        role: None,
    };
    client.change(&INVITE, (), &invite, None).await.unwrap();

    let secret = "a login of more than thirty-two characters";
    let login = LogInRequest {
        hash: Digest::of(secret.as_bytes()),
        proof: LogInProof::Invitation {
            invitation: Secret::new(invitation.to_owned()),
            new_password: Secret::new(PASSWORD.to_owned()),
        },
    };
    client.change(&LOG_IN, (), &login, None).await.unwrap();
    secret.to_owned()
}

async fn deploy(client: &Client, workspace: &str, name: &str) -> ApplicationId {
    let request = DeployRequest {
        workspace: WorkspaceStub::parse(workspace).unwrap(),
        manifest: MANIFEST.replace("hello", name),
        source: upload(client, name.as_bytes()).await,
        promote: true,
        revision: None,
        origin: None,
        suggested_keep: Vec::new(),
        clean: false,
        unless_unchanged: false,
        backup: false,
        rehearsal: None,
        suggested_services: Vec::new(),
        project: applications::ProjectFacts::default(),
        confirms: None,
    };

    let started = client.deploy(&request, name).await.unwrap();
    wait_for_job(client, started.job).await;
    started.application
}

#[tokio::test]
async fn forbidden_resources_are_indistinguishable_from_missing_ones() {
    let (_directory, pacemaker) = fresh().await;
    let client = pacemaker.administrator();
    let _node = FakeNode::start(&pacemaker.node(), &pacemaker.url).await;

    let workspace = CreateWorkspace {
        name: "Vault".to_owned(),
        stub: WorkspaceStub::parse("vault").unwrap(),
        tags: BTreeMap::new(),
    };
    client.create_workspace(&workspace, "vault").await.unwrap();
    let hidden = deploy(&client, "vault", "ledger").await;
    let visible = deploy(&client, "default", "shop").await;

    let offer = json!({
        "plugin": "paasmaker.service.postgres",
        "hostname": "db1",
        "username": "admin",
        // Otherwise, the pacemaker would connect to the server.
        "is_tls_optional": true,
        "workspaces": ["vault"]
    });
    let response = pacemaker.request(Method::PUT, "/v1/offers/small").json(&offer).send().await.unwrap();
    assert!(response.status().is_success());

    let secrets = [
        user_without_a_role(&client).await,
        create_workspace_token(&client, "a neighbour with a long name as the secret", UserRole::Operator, "default")
            .await,
    ];
    let [existing, nonexistent] = [
        Names { workspace: "vault", application: "ledger", number: hidden.to_string(), package: Digest::of(b"ledger") },
        Names { workspace: "nowhere", application: "nobody", number: "999".to_owned(), package: Digest::of(b"nobody") },
    ];

    let mut mismatches = Vec::new();
    let mut compare = async |secret: &str, method: &str, path: &str, visible: &str| {
        let mut answers = Vec::new();
        for names in [&existing, &nonexistent] {
            let filled = names.in_path(&path.replacen("{own}", visible, 1));
            let query = [
                ("wait", "false"),
                ("application", names.number.as_str()),
                ("name", names.application),
                ("workspace", names.workspace),
                ("service", "git-receive-pack"),
            ];
            let method = Method::from_bytes(method.to_uppercase().as_bytes()).unwrap();
            let request =
                http_client().request(method, format!("{}{filled}", pacemaker.url)).query(&query).bearer_auth(secret);
            let request = match names.in_body(&path.replace("{own}", "{application}")) {
                Some(body) => request.json(&body),
                None => request,
            };
            answers.push(names.masked_response(request).await);
        }

        let reveals = ["ledger", "vault"].iter().any(|name| answers[1].contains(name));
        if answers[0] != answers[1] || reveals {
            mismatches.push(format!("{method} {path}: {answers:#?}"));
        }
    };

    for secret in &secrets {
        // The document is the same for everybody, and logging out would end the session that the other requests need.
        let excluded = [("get", cluster::DOCUMENT.path), ("delete", LOG_OUT.path)];
        let others = PERMISSIONS.iter().filter(|(method, path, _)| !excluded.contains(&(*method, *path)));
        for (method, path, _) in others {
            compare(secret, method, path, "").await;
        }
    }

    // A caller with their own application in the path can name foreign resources elsewhere in the request.
    for (method, path) in
        [("post", applications::COPY.path), ("put", services::ATTACH.path), ("put", domains::ADD.path)]
    {
        let path = path.replace("{application}", "{own}");
        compare(&secrets[1], method, &path, &visible.to_string()).await;
    }

    assert!(mismatches.is_empty(), "{}", mismatches.join("\n"));
}
