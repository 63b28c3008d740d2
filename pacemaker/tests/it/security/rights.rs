//! Every endpoint against every kind of caller, from the table of endpoints itself: an endpoint that
//! is not named here fails the test.

use std::collections::BTreeMap;

use common::api::tokens::CreateToken;
use common::api::{
    account, application_problems, applications, backup_files, backups, buckets, certificates, changes, cluster,
    cluster_backups, crons, definitions, dns, documents, domains, git, imports, instances, jobs, log_drains, nodes,
    notifications, offers, packages, protection, recovery, registries, rehearsals, repositories, routes, rules, runs,
    runtimes, services, sessions, settings, ssh_keys, standby, statistics, tokens, upgrades, users, why, workspaces,
};
use common::digest::Digest;
use common::id::{NodeId, WorkspaceStub};
use common::node::Role;
use common::rights::UserRole;
use node::tls::{Tls, wall_clock};
use pacemaker::Authority;
use pacemaker_client::Connections;
use reqwest::{Method, StatusCode};
use serde_json::Value;

use crate::harness::{ADMINISTRATOR, NODE};
use crate::secure::{CLUSTER, SecureCluster, TTL, subject};

/// Who may use an endpoint.
#[derive(Clone, Copy, Debug)]
pub(super) enum Permission {
    Everyone,
    Pacemakers,
    /// Nodes, also with a certificate that has expired.
    Renewal,
    Nodes,
    /// Nodes, and everybody with a token.
    Known,
    Roles(&'static [Role]),
    /// Nodes with these roles, and every user who has this role anywhere.
    RolesAnd(&'static [Role], UserRole),
    /// Users who have this role for what the path names.
    User(UserRole),
    /// Viewers of the whole cluster, and pacemakers.
    ViewerOrPacemaker,
    /// Users who have this role anywhere.
    Anywhere(UserRole),
}

/// The sender of a request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Caller {
    Nobody,
    Certificate(Role),
    /// A pacemaker whose certificate has expired.
    Expired,
    /// Signed by the authority of another cluster.
    Stranger,
    Administrator,
    /// A user with a token for the whole cluster.
    Token(UserRole),
    /// A user with a token of this role for a workspace that contains nothing that the request references.
    Elsewhere(UserRole),
    /// A token that is valid only in clusters without certificates.
    NodeToken,
}

use Permission::{Anywhere, Everyone, Known, Nodes, Pacemakers, Renewal, Roles, RolesAnd, User, ViewerOrPacemaker};
use UserRole::{Admin, Developer, Operator, Viewer};

const HEART: Permission = Roles(&[Role::Heart]);
const ROUTER: Permission = Roles(&[Role::Router]);
const PACEMAKER: Permission = Roles(&[Role::Pacemaker]);
const HEART_OR_PACEMAKER: Permission = Roles(&[Role::Heart, Role::Pacemaker]);

/// A new token allows no more than the caller who creates it may do.
const USER_OR_PACEMAKER: Permission = RolesAnd(&[Role::Pacemaker], Viewer);
const SENDERS: Permission = RolesAnd(&[Role::Heart, Role::Pacemaker], Developer);

pub(super) const PERMISSIONS: &[(&str, &str, Permission)] = &[
    ("get", "/readyz", Everyone),
    ("get", cluster::DOCUMENT.path, Everyone),
    ("post", nodes::JOIN.path, Everyone),
    ("get", cluster::PEER.path, Pacemakers),
    ("post", nodes::RENEW.path, Renewal),
    ("get", nodes::PACEMAKERS.path, Known),
    ("get", nodes::API_PROXY_KEY.path, Nodes),
    ("post", nodes::CLOCK.path, Nodes),
    ("post", nodes::SHUTDOWN.path, Nodes),
    ("get", common::api::network::MESH.path, Nodes),
    ("put", common::api::network::REPORT_TUNNEL.path, Nodes),
    ("post", nodes::LIST.path, Nodes),
    ("post", nodes::REPORT.path, Nodes),
    ("get", nodes::ASSIGNMENT.path, HEART),
    ("get", routes::TABLE.path, ROUTER),
    ("head", packages::DOWNLOAD.path, SENDERS),
    ("get", packages::DOWNLOAD.path, HEART_OR_PACEMAKER),
    ("put", packages::DOWNLOAD.path, SENDERS),
    ("get", packages::PARTS_SUPPORT.path, SENDERS),
    ("post", packages::STORE_PARTS.path, SENDERS),
    ("get", packages::LIST_PARTS.path, HEART_OR_PACEMAKER),
    ("get", offers::LIST.path, Anywhere(Viewer)),
    ("put", offers::PUT.path, User(Admin)),
    ("delete", offers::REMOVE.path, User(Admin)),
    ("post", offers::CHECK.path, User(Admin)),
    ("get", certificates::FOR_ROUTERS.path, ROUTER),
    ("get", certificates::LIST.path, User(Viewer)),
    ("post", certificates::ADD.path, User(Admin)),
    ("delete", certificates::REMOVE.path, User(Admin)),
    ("put", certificates::SET_AUTHORITY.path, User(Admin)),
    ("get", domains::LIST.path, User(Viewer)),
    ("put", domains::ADD.path, User(Developer)),
    ("delete", domains::REMOVE.path, User(Developer)),
    ("post", domains::CHECK.path, User(Developer)),
    ("get", rules::VIEW.path, User(Viewer)),
    ("post", rules::CHANGE.path, User(Developer)),
    ("post", rules::SET_WEIGHT.path, User(Developer)),
    ("post", rules::CREATE_TICKET.path, Anywhere(Viewer)),
    ("get", log_drains::LIST.path, User(Viewer)),
    ("post", log_drains::ADD.path, User(Developer)),
    ("delete", log_drains::REMOVE.path, User(Developer)),
    ("get", registries::LIST.path, User(Developer)),
    ("post", registries::ADD.path, User(Operator)),
    ("delete", registries::REMOVE.path, User(Operator)),
    ("post", registries::HOOK.path, Everyone),
    ("get", services::SIZES.path, User(Viewer)),
    ("post", services::BACK_UP.path, User(Developer)),
    ("post", services::RESTORE.path, User(Developer)),
    ("get", services::DOWNLOAD.path, User(Developer)),
    ("delete", services::DELETE_BACKUP.path, User(Developer)),
    ("get", backup_files::LIST_FILES.path, User(Developer)),
    ("get", backup_files::READ_FILE.path, User(Developer)),
    ("get", backup_files::PACK_FILES.path, User(Developer)),
    ("post", backup_files::RESTORE_FILES.path, User(Developer)),
    ("get", backups::EXPORT_TABLES.path, User(Developer)),
    ("post", backups::TEMPORARY.path, User(Developer)),
    ("post", backups::UPLOAD.path, User(Developer)),
    ("post", backups::BACK_UP_SET.path, User(Developer)),
    ("post", backups::RESTORE_SET.path, User(Developer)),
    ("post", services::REMOVE_WITHOUT_BACKUP.path, User(Developer)),
    ("post", applications::DELETE_WITHOUT_BACKUP.path, User(Operator)),
    ("get", recovery::ARCHIVE.path, User(Viewer)),
    ("put", recovery::RECOVER.path, User(Developer)),
    ("get", rehearsals::LIST.path, User(Viewer)),
    ("post", rehearsals::START.path, User(Developer)),
    ("put", rehearsals::SET_LOGIN.path, User(Developer)),
    ("delete", rehearsals::REMOVE_LOGIN.path, User(Developer)),
    ("post", imports::BEGIN.path, User(Developer)),
    ("post", imports::FINISH.path, User(Developer)),
    ("delete", imports::ABANDON.path, User(Developer)),
    ("put", services::PLAN.path, User(Developer)),
    ("put", common::api::proofs::SCHEDULE.path, User(Developer)),
    ("get", common::api::proofs::REPORT.path, Anywhere(Viewer)),
    ("get", services::EXPORT.path, User(Developer)),
    ("post", services::IMPORT.path, User(Developer)),
    ("post", services::MOVE.path, User(Operator)),
    ("put", standby::SET.path, User(Developer)),
    ("put", standby::CHOOSE_TAKEOVER.path, User(Operator)),
    ("post", standby::TAKE_OVER.path, User(Operator)),
    ("get", application_problems::OF_APPLICATION.path, User(Viewer)),
    ("get", application_problems::OF_ALL.path, Anywhere(Viewer)),
    ("get", common::api::losses::LIST_LOSSES.path, User(Viewer)),
    ("post", common::api::losses::ACCEPT_LOSSES.path, User(Developer)),
    ("get", standby::ACTIVITY.path, User(Developer)),
    ("delete", standby::END_SESSION.path, User(Developer)),
    ("post", upgrades::UPGRADE.path, User(Operator)),
    ("post", upgrades::RESTART_SERVER.path, User(Operator)),
    ("delete", upgrades::DELETE_OLD_DATA.path, User(Operator)),
    ("post", services::ROTATE.path, User(Developer)),
    ("delete", services::REVOKE_READ_ONLY.path, User(Developer)),
    ("post", services::ADD.path, Anywhere(Developer)),
    ("put", services::ATTACH.path, User(Developer)),
    ("post", services::DETACH.path, User(Developer)),
    ("delete", services::REMOVE.path, User(Developer)),
    ("get", buckets::BUCKET.path, User(Admin)),
    ("put", buckets::SET_BUCKET.path, User(Admin)),
    ("get", buckets::UNKNOWN.path, User(Admin)),
    ("post", buckets::ADOPT.path, User(Admin)),
    ("post", repositories::CONNECT.path, Anywhere(Developer)),
    ("put", repositories::RENEW.path, User(Developer)),
    ("get", repositories::VIEW.path, User(Developer)),
    ("post", repositories::FETCH.path, User(Developer)),
    ("post", repositories::FETCH_PREVIEW.path, User(Developer)),
    ("delete", repositories::DISCONNECT.path, User(Developer)),
    ("post", repositories::HOOK.path, Everyone),
    ("get", git::REFERENCES.path, Anywhere(Developer)),
    ("post", git::RECEIVE.path, Anywhere(Developer)),
    ("get", packages::SOURCE.path, User(Developer)),
    ("put", packages::ASSEMBLE.path, User(Developer)),
    ("post", jobs::LOG.path, HEART_OR_PACEMAKER),
    ("get", "/v1/replicas/packages", PACEMAKER),
    ("head", "/v1/replicas/packages/{digest}", PACEMAKER),
    ("get", "/v1/replicas/packages/{digest}", PACEMAKER),
    ("put", "/v1/replicas/packages/{digest}", PACEMAKER),
    ("get", "/v1/replicas/jobs/{job}/log", PACEMAKER),
    ("post", "/v1/replicas/jobs/{job}/log", PACEMAKER),
    ("post", "/v1/replicas/logs/search", PACEMAKER),
    ("get", "/v1/replicas/cron-runs/{run}/log", PACEMAKER),
    ("get", cluster::VIEW.path, Anywhere(Viewer)),
    ("get", cluster::PROTOCOL.path, Anywhere(Viewer)),
    ("get", cluster::STATUS.path, User(Viewer)),
    ("get", common::api::disks::USAGE.path, User(Viewer)),
    ("get", common::api::moves::PLAN.path, User(Viewer)),
    ("post", common::api::moves::START.path, User(Operator)),
    ("post", common::api::moves::REBALANCE.path, User(Operator)),
    ("get", common::api::moves::LOSS.path, User(Viewer)),
    ("get", notifications::LIST.path, Anywhere(Viewer)),
    ("post", notifications::ADD.path, Anywhere(Viewer)),
    ("delete", notifications::REMOVE.path, Anywhere(Viewer)),
    ("post", notifications::TEST.path, Anywhere(Viewer)),
    ("get", notifications::MAIL_SERVER.path, User(Admin)),
    ("put", notifications::SET_MAIL_SERVER.path, User(Admin)),
    ("get", notifications::HEARTBEAT.path, User(Admin)),
    ("put", notifications::SET_HEARTBEAT.path, User(Admin)),
    ("delete", cluster::REMOVE_MEMBER.path, User(Admin)),
    ("post", cluster::CREATE_JOIN_TOKEN.path, User(Admin)),
    ("get", workspaces::LIST.path, Anywhere(Viewer)),
    ("post", workspaces::LIST.path, User(Operator)),
    ("delete", workspaces::DELETE.path, User(Operator)),
    ("get", workspaces::QUOTA.path, User(Viewer)),
    ("put", workspaces::LIMIT.path, User(Admin)),
    ("put", workspaces::CHANGE.path, User(Operator)),
    ("get", common::api::usage::USAGE.path, Anywhere(Viewer)),
    ("get", why::EXPLAIN.path, Anywhere(Viewer)),
    ("get", common::api::network::VIEW.path, User(Viewer)),
    ("get", common::api::isolation::VIEW.path, User(Viewer)),
    ("post", common::api::isolation::CHANGE.path, User(Admin)),
    ("post", common::api::network::CHANGE.path, User(Admin)),
    ("put", common::api::network::SET_ADDRESSES.path, User(Admin)),
    ("post", runtimes::INSTALL.path, User(Admin)),
    ("get", runtimes::LIST.path, Anywhere(Viewer)),
    ("get", common::api::plans::RUNNING.path, User(Developer)),
    ("get", common::api::plans::SOURCE.path, User(Developer)),
    ("get", runtimes::VERSIONS.path, Anywhere(Viewer)),
    ("get", statistics::APPLICATIONS.path, Anywhere(Viewer)),
    ("get", statistics::NODES.path, User(Viewer)),
    ("post", applications::DEPLOY.path, Anywhere(Developer)),
    ("get", applications::LIST.path, Anywhere(Viewer)),
    ("get", applications::VIEW.path, User(Viewer)),
    ("delete", applications::VIEW.path, User(Operator)),
    ("post", applications::ROLLBACK.path, User(Developer)),
    ("post", applications::RESTART.path, User(Developer)),
    ("post", common::api::keep::CHANGE.path, User(Developer)),
    ("post", applications::COPY.path, User(Developer)),
    ("post", applications::REBUILD.path, User(Developer)),
    ("put", applications::SCALE.path, User(Developer)),
    ("post", applications::ACT_ON_VERSION.path, User(Developer)),
    ("delete", applications::PURGE_ASSETS.path, User(Developer)),
    ("post", definitions::SET.path, User(Developer)),
    ("get", definitions::VALUES.path, User(Developer)),
    ("post", definitions::ROLL_BACK_CODE.path, User(Developer)),
    ("post", definitions::STOP.path, User(Developer)),
    ("post", definitions::START.path, User(Developer)),
    ("post", definitions::PUBLISH.path, User(Developer)),
    ("get", definitions::DELETED.path, User(Viewer)),
    ("post", definitions::UNDELETE.path, User(Operator)),
    ("post", definitions::SET_PREVIEWS.path, User(Developer)),
    ("get", documents::EXPORT.path, Anywhere(Developer)),
    ("post", documents::APPLY.path, Anywhere(Developer)),
    ("post", runs::RUN.path, User(Developer)),
    ("post", runs::SESSION.path, Anywhere(Developer)),
    ("post", runs::START.path, User(Developer)),
    ("get", settings::LIST.path, User(Developer)),
    ("get", settings::LIST_MANIFEST.path, User(Developer)),
    ("post", settings::REVEAL.path, User(Developer)),
    ("post", settings::REVEAL_CREDENTIALS.path, User(Developer)),
    ("post", settings::CHANGE.path, Anywhere(Developer)),
    ("get", jobs::LIST.path, Anywhere(Viewer)),
    ("get", jobs::VIEW.path, User(Viewer)),
    ("post", jobs::ABORT.path, User(Developer)),
    ("put", jobs::SET_FINDINGS.path, User(Developer)),
    ("get", jobs::LOG.path, User(Viewer)),
    ("get", instances::LOG.path, User(Viewer)),
    ("get", common::api::logs::SEARCH.path, User(Viewer)),
    ("get", crons::LIST.path, User(Viewer)),
    ("post", crons::ADD.path, User(Developer)),
    ("post", crons::REMOVE.path, User(Developer)),
    ("post", crons::SUSPEND.path, User(Developer)),
    ("post", crons::RESUME.path, User(Developer)),
    ("get", crons::RUNS.path, User(Viewer)),
    ("post", crons::RUNS.path, User(Developer)),
    ("get", crons::RUN.path, User(Viewer)),
    ("post", crons::ABORT.path, User(Developer)),
    ("get", crons::RUN_LOG.path, User(Viewer)),
    ("get", tokens::LIST.path, Anywhere(Viewer)),
    ("post", tokens::CREATE.path, USER_OR_PACEMAKER),
    ("delete", tokens::REVOKE.path, Anywhere(Viewer)),
    ("get", users::LIST.path, User(Admin)),
    ("post", users::INVITE.path, User(Admin)),
    ("delete", users::REMOVE.path, User(Admin)),
    ("put", users::SET_ROLE.path, User(Admin)),
    ("get", users::GROUPS.path, User(Admin)),
    ("get", users::PROVIDER.path, Everyone),
    ("put", users::SET_PROVIDER.path, User(Admin)),
    ("get", users::LOGIN_POLICY.path, User(Admin)),
    ("put", users::SET_LOGIN_POLICY.path, User(Admin)),
    ("post", sessions::LOG_IN.path, Everyone),
    ("post", sessions::INVITED_USER.path, Everyone),
    ("get", sessions::WHOAMI.path, Known),
    ("delete", sessions::LOG_OUT.path, Known),
    ("post", sessions::OPEN_CONSOLE.path, Anywhere(Viewer)),
    ("get", dns::LIST.path, User(Viewer)),
    ("put", dns::SET.path, User(Admin)),
    ("delete", dns::REMOVE.path, User(Admin)),
    ("put", cluster::SET_HOSTNAME.path, User(Admin)),
    ("delete", cluster::FORGET_HOSTNAME.path, User(Admin)),
    ("get", cluster_backups::DOWNLOAD.path, User(Admin)),
    ("get", cluster_backups::LIST.path, User(Admin)),
    ("post", cluster_backups::CREATE.path, User(Admin)),
    ("put", cluster_backups::ACCEPT_RISK.path, User(Admin)),
    ("delete", cluster_backups::END_SCHEDULE.path, User(Admin)),
    ("get", ssh_keys::LIST.path, Known),
    ("post", ssh_keys::ADD.path, Known),
    ("delete", ssh_keys::REMOVE.path, Known),
    ("get", account::VIEW.path, Known),
    ("delete", account::END_SESSION.path, Known),
    ("delete", account::END_OTHER_SESSIONS.path, Known),
    ("put", account::SET_SECOND_FACTOR.path, Known),
    ("get", protection::VIEW.path, User(Viewer)),
    ("put", protection::BEGIN.path, User(Operator)),
    ("delete", protection::END.path, User(Operator)),
    ("post", protection::RETURN.path, User(Developer)),
    ("get", protection::APPROVERS.path, Known),
    ("put", protection::SET_APPROVERS.path, PACEMAKER),
    ("get", protection::REQUESTS.path, Known),
    ("post", protection::APPROVE.path, Everyone),
    ("delete", protection::REJECT.path, Known),
    ("get", changes::LIST.path, Anywhere(Viewer)),
    ("get", nodes::LIST.path, ViewerOrPacemaker),
    ("get", nodes::VIEW.path, User(Viewer)),
    ("delete", nodes::VIEW.path, User(Operator)),
    ("post", nodes::DRAIN.path, User(Operator)),
    ("post", nodes::UNDRAIN.path, User(Operator)),
    ("post", nodes::STOP_WORKERS.path, User(Operator)),
    ("post", nodes::READMIT.path, User(Operator)),
];

/// What a response shows about the access check.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Outcome {
    /// The endpoint itself answers, whatever it says.
    Answered,
    Unauthenticated,
    Forbidden,
    /// The API responds as if the resource did not exist.
    Hidden,
    /// The connection ends in the handshake.
    NoConnection,
}

fn expected_outcome(path: &str, permission: Permission, caller: Caller) -> Outcome {
    let allowed = |is_allowed| if is_allowed { Outcome::Answered } else { Outcome::Forbidden };
    match (caller, permission) {
        (Caller::Stranger, _) => Outcome::NoConnection,
        (_, Everyone)
        | (Caller::Expired, Renewal)
        | (Caller::Certificate(_), Renewal | Nodes | Known)
        | (Caller::Certificate(Role::Pacemaker), Pacemakers | ViewerOrPacemaker) => Outcome::Answered,
        (Caller::Certificate(role), Roles(roles) | RolesAnd(roles, _)) => allowed(roles.contains(&role)),
        (Caller::Certificate(_), Pacemakers | User(_) | ViewerOrPacemaker | Anywhere(_)) => Outcome::Forbidden,
        // Tokens are not looked at between pacemakers.
        (Caller::Administrator | Caller::Token(_) | Caller::Elsewhere(_), Pacemakers)
        | (Caller::Nobody | Caller::Expired | Caller::NodeToken, _) => Outcome::Unauthenticated,
        (Caller::Administrator | Caller::Token(_) | Caller::Elsewhere(_), Renewal) => Outcome::Forbidden,
        (Caller::Administrator, _) => Outcome::Answered,
        (Caller::Token(_) | Caller::Elsewhere(_), Known) | (Caller::Token(_), ViewerOrPacemaker) => Outcome::Answered,
        (Caller::Token(granted), Nodes | Roles(_)) => allowed(granted == Admin),
        (Caller::Token(granted), User(role)) => allowed(granted >= role),
        (Caller::Token(granted) | Caller::Elsewhere(granted), Anywhere(role) | RolesAnd(_, role)) => {
            allowed(granted >= role)
        }
        (Caller::Elsewhere(_), Nodes | Roles(_) | ViewerOrPacemaker) => Outcome::Forbidden,
        (Caller::Elsewhere(_), User(_)) => {
            let names = ["{application}", "{job}", "{instance}", "{run}", "{workspace}"];
            if names.iter().any(|name| path.contains(name)) { Outcome::Hidden } else { Outcome::Forbidden }
        }
    }
}

/// Makes a token of this name, with itself as the secret.
async fn make_token(cluster: &SecureCluster, name: &str, role: UserRole, workspace: Option<&str>) {
    let request = CreateToken {
        name: name.to_owned(),
        hash: Digest::of(name.as_bytes()),
        role,
        workspace: workspace.map(|stub| WorkspaceStub::parse(stub).unwrap()),
        other_workspaces: Vec::new(),
        domains_only: false,
        application: None,
        whole_cluster: workspace.is_none(),
        ttl: None,
    };
    cluster.administrator().change(&tokens::CREATE, (), &request, None).await.unwrap();
}

fn check_table(document: &Value) {
    let permissions: BTreeMap<(&str, &str), Permission> =
        PERMISSIONS.iter().map(|(method, path, permission)| ((*method, *path), *permission)).collect();

    let mut served = 0;
    for (path, methods) in document["paths"].as_object().unwrap() {
        for method in methods.as_object().unwrap().keys() {
            if method == "parameters" {
                continue;
            }
            served += 1;
            let is_known = permissions.contains_key(&(method.as_str(), path.as_str()));
            assert!(is_known, "say who may {method} {path}");
        }
    }

    assert_eq!(served, PERMISSIONS.len(), "an endpoint of this list is gone");
}

/// All endpoints and their dry runs, which need the same roles.
fn with_dry_runs(document: &Value) -> Vec<(&str, &str, Permission)> {
    let mut endpoints = Vec::new();
    for &(method, path, permission) in PERMISSIONS {
        let dry_run = document["paths"][path][method]["x-dry-run"]["path"].as_str();
        endpoints.push((method, path, permission));
        endpoints.extend(dry_run.map(|path| (method, path, permission)));
    }

    assert!(endpoints.len() > PERMISSIONS.len(), "no dry run is documented");
    endpoints
}

struct Sender {
    caller: Caller,
    client: reqwest::Client,
    token: Option<&'static str>,
}

impl Sender {
    fn with_certificate(caller: Caller, tls: &Tls) -> Self {
        Self { caller, client: Connections::new(Some(tls)).to(NodeId(1)).unwrap(), token: None }
    }

    fn with_token(caller: Caller, cluster: &SecureCluster, token: Option<&'static str>) -> Self {
        Self { caller, client: client_builder(cluster).build().unwrap(), token }
    }

    /// Presents a certificate that names this cluster and its first node, but is signed by another authority. It trusts
    /// our servers' certificates, because it wants to be let in.
    fn outsider(cluster: &SecureCluster) -> Self {
        let other = Authority::create(CLUSTER, wall_clock()).unwrap();
        let identity = other.issue(&subject(NodeId(1), Role::Pacemaker), wall_clock(), TTL).unwrap();
        let presented = format!("{}{}", identity.certificate, identity.key);
        let presented = reqwest::Identity::from_pem(presented.as_bytes()).unwrap();

        Self {
            caller: Caller::Stranger,
            client: client_builder(cluster).identity(presented).build().unwrap(),
            token: None,
        }
    }

    async fn send(&self, url: &str, method: &str) -> Outcome {
        let method = Method::from_bytes(method.to_uppercase().as_bytes()).unwrap();
        let mut request = self.client.request(method, url);
        if let Some(token) = self.token {
            request = request.bearer_auth(token);
        }

        let answer = request.send().await;
        let status = answer.as_ref().map(reqwest::Response::status).map_err(|_| ());
        let is_hidden = match answer {
            Ok(answer) if answer.status() == StatusCode::NOT_FOUND => {
                let problem: Option<Value> = answer.json().await.ok();
                problem.is_some_and(|problem| problem["code"] == "not_found")
            }
            _ => false,
        };

        match status {
            Err(_) => Outcome::NoConnection,
            Ok(StatusCode::UNAUTHORIZED) => Outcome::Unauthenticated,
            Ok(StatusCode::FORBIDDEN) => Outcome::Forbidden,
            Ok(StatusCode::NOT_FOUND) if is_hidden => Outcome::Hidden,
            Ok(_) => Outcome::Answered,
        }
    }
}

fn client_builder(cluster: &SecureCluster) -> reqwest::ClientBuilder {
    let pem = cluster.authority.certificate().as_bytes();
    reqwest::Client::builder()
        .no_proxy()
        .tls_certs_only([reqwest::Certificate::from_pem(pem).unwrap()])
        .danger_accept_invalid_hostnames(true)
}

/// The parameters of paths that are numbers.
const NUMBERED: [&str; 12] = [
    "{approval}",
    "{application}",
    "{version}",
    "{job}",
    "{instance}",
    "{run}",
    "{token}",
    "{session}",
    "{channel}",
    "{drain}",
    "{registry}",
    "{person}",
];

#[tokio::test]
async fn every_endpoint_admits_only_its_intended_callers() {
    let cluster = SecureCluster::start().await;
    let heart = cluster.join("machine-2", Role::Heart).await;
    let router = cluster.join("machine-3", Role::Router).await;
    let pacemaker = cluster.join("machine-4", Role::Pacemaker).await;
    let expired = cluster.expired(NodeId(4), Role::Pacemaker);
    for (name, role, workspace) in [
        ("a viewer", Viewer, None),
        ("a developer", Developer, None),
        ("an operator", Operator, None),
        ("an admin", Admin, None),
        ("a neighbour", Operator, Some("default")),
    ] {
        make_token(&cluster, name, role, workspace).await;
    }

    let senders = [
        Sender::with_token(Caller::Nobody, &cluster, None),
        Sender::with_token(Caller::Administrator, &cluster, Some(ADMINISTRATOR)),
        Sender::with_token(Caller::Token(Viewer), &cluster, Some("a viewer")),
        Sender::with_token(Caller::Token(Developer), &cluster, Some("a developer")),
        Sender::with_token(Caller::Token(Operator), &cluster, Some("an operator")),
        Sender::with_token(Caller::Token(Admin), &cluster, Some("an admin")),
        Sender::with_token(Caller::Elsewhere(Operator), &cluster, Some("a neighbour")),
        Sender::with_token(Caller::NodeToken, &cluster, Some(NODE)),
        Sender::with_certificate(Caller::Certificate(Role::Heart), &heart),
        Sender::with_certificate(Caller::Certificate(Role::Router), &router),
        Sender::with_certificate(Caller::Certificate(Role::Pacemaker), &pacemaker),
        Sender::with_certificate(Caller::Expired, &expired),
        Sender::outsider(&cluster),
    ];

    let document_url = format!("{}{}", cluster.url, cluster::DOCUMENT.path);
    let document: Value = senders[0].client.get(document_url).send().await.unwrap().json().await.unwrap();
    check_table(&document);

    let mut mismatches = Vec::new();
    for (method, path, permission) in &with_dry_runs(&document) {
        // What exists may be looked at; what is changed does not exist.
        let node = if *path == nodes::ASSIGNMENT.path { "2" } else { "999" };
        let filled = path
            .replace("{node}", node)
            .replace("{digest}", &"a".repeat(64))
            .replace("{tool}", "node")
            .replace("{action}", "start");
        let filled = NUMBERED.iter().fold(filled, |path, name| path.replace(name, "999"));
        let url = format!("{}{filled}?wait=false", cluster.url);
        for sender in &senders {
            let actual = sender.send(&url, method).await;
            let expected = expected_outcome(path, *permission, sender.caller);
            if actual != expected {
                mismatches.push(format!("{method} {path} by {:?}: {actual:?}, not {expected:?}", sender.caller));
            }
        }
    }

    assert!(mismatches.is_empty(), "{}", mismatches.join("\n"));
}

/// S23
#[tokio::test]
async fn token_without_a_scope_is_refused() {
    let cluster = SecureCluster::start().await;
    let request = serde_json::json!({ "name": "ci", "hash": Digest::of(b"ci"), "role": "developer" });
    let request: CreateToken = serde_json::from_value(request).unwrap();

    let error = cluster.administrator().change(&tokens::CREATE, (), &request, None).await.unwrap_err();

    assert_eq!(error.problem().unwrap().code, "scope_required");
}
