//! How protection applies to each endpoint. An unlisted endpoint waits for an approver, and fails a test.

use common::api::{self, Access, Endpoint};
use common::rights::UserRole;

/// What must happen before a request to an endpoint is carried out.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Policy {
    /// Nothing: it cannot harm the data of an application, or it only starts `pm`, whose own requests are guarded.
    Free,
    /// The request may write to data, so it needs a point to return to.
    Writes,
    /// The request changes the definition, so it needs a point without data.
    Defines,
    /// A trial on a copy of the state shows which point it needs. With a warning, it needs an approval too.
    Compared,
    /// The request needs an approval if it is about this subject.
    Waits(Subject),
}

/// What a request must be about to need an approval.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Subject {
    /// A protected application, or its managed server.
    Application,
    /// Fewer or rarer backups of a protected application.
    Schedule,
    /// A workspace with a protected application.
    Workspace,
    /// A variable or a secret that a protected application gets from its workspace.
    WorkspaceValue,
    /// A channel that announces the approvals of a protected application.
    Channel,
    /// A node with the data of a protected application.
    Node,
    /// The account of an approver.
    Approver,
    /// Another bucket for backups, or another key.
    Bucket,
    /// The cluster. Every request of this kind could end a protection.
    Cluster,
}

/// Lists the methods and paths of endpoints, by their modules.
macro_rules! endpoints {
    ($($module:ident [$($name:ident)+])+) => { &[$($(key(&api::$module::$name),)+)+] };
}

const fn key<P, Q, B, A>(endpoint: &Endpoint<P, Q, B, A>) -> (&'static str, &'static str) {
    (endpoint.method.as_str(), endpoint.path)
}

#[rustfmt::skip]
const POLICIES: &[(Policy, &[(&str, &str)])] = &[
    (Policy::Free, endpoints! {
        account [END_SESSION END_OTHER_SESSIONS SET_SECOND_FACTOR]
        applications [PURGE_ASSETS]
        backups [TEMPORARY UPLOAD BACK_UP_SET]
        buckets [BUCKET UNKNOWN]
        certificates [ADD REMOVE SET_AUTHORITY]
        cluster_backups [LIST ACCEPT_RISK]
        crons [SUSPEND RESUME ABORT]
        dns [SET REMOVE]
        domains [CHECK]
        git [RECEIVE]
        imports [ABANDON]
        jobs [ABORT SET_FINDINGS]
        losses [ACCEPT_LOSSES]
        moves [START REBALANCE]
        nodes [DRAIN UNDRAIN STOP_WORKERS]
        notifications [TEST HEARTBEAT SET_HEARTBEAT MAIL_SERVER]
        offers [CHECK]
        packages [LOOK_UP UPLOAD ASSEMBLE PARTS_SUPPORT STORE_PARTS]
        protection [BEGIN REJECT]
        proofs [SCHEDULE]
        recovery [RECOVER]
        registries [ADD REMOVE]
        rehearsals [START SET_LOGIN REMOVE_LOGIN]
        repositories [FETCH FETCH_PREVIEW]
        routes [TABLE]
        rules [CREATE_TICKET]
        runs [SESSION]
        services [BACK_UP MOVE REVOKE_READ_ONLY]
        sessions [LOG_OUT OPEN_CONSOLE]
        settings [REVEAL REVEAL_CREDENTIALS]
        ssh_keys [ADD REMOVE]
        standby [SET END_SESSION]
        tokens [CREATE REVOKE]
        upgrades [RESTART_SERVER]
        users [LIST GROUPS LOGIN_POLICY]
        workspaces [CREATE LIMIT]
    }),
    (Policy::Writes, endpoints! {
        backup_files [RESTORE_FILES]
        backups [RESTORE_SET]
        crons [START]
        imports [BEGIN FINISH]
        runs [RUN START]
        services [RESTORE IMPORT]
        upgrades [UPGRADE]
    }),
    (Policy::Defines, endpoints! {
        notifications [ADD]
        repositories [DISCONNECT]
    }),
    (Policy::Compared, endpoints! {
        applications [DEPLOY ROLLBACK RESTART COPY REBUILD ACT_ON_VERSION SCALE]
        crons [ADD REMOVE]
        definitions [SET ROLL_BACK_CODE START STOP PUBLISH UNDELETE SET_PREVIEWS]
        documents [APPLY]
        domains [ADD REMOVE]
        keep [CHANGE]
        log_drains [ADD REMOVE]
        protection [RETURN]
        repositories [CONNECT RENEW]
        rules [CHANGE SET_WEIGHT]
        services [ROTATE ADD ATTACH DETACH]
        settings [CHANGE]
    }),
    (Policy::Waits(Subject::Application), endpoints! {
        applications [DELETE DELETE_WITHOUT_BACKUP]
        protection [END]
        services [DELETE_BACKUP REMOVE REMOVE_WITHOUT_BACKUP]
        standby [CHOOSE_TAKEOVER TAKE_OVER]
        upgrades [DELETE_OLD_DATA]
    }),
    (Policy::Waits(Subject::Schedule), endpoints! { services [PLAN] }),
    (Policy::Waits(Subject::Workspace), endpoints! { workspaces [DELETE] }),
    (Policy::Waits(Subject::WorkspaceValue), endpoints! { workspaces [CHANGE] }),
    (Policy::Waits(Subject::Channel), endpoints! { notifications [REMOVE] }),
    (Policy::Waits(Subject::Node), endpoints! { nodes [DELETE] }),
    (Policy::Waits(Subject::Approver), endpoints! { users [INVITE REMOVE SET_ROLE] }),
    (Policy::Waits(Subject::Bucket), endpoints! { buckets [SET_BUCKET] }),
    (Policy::Waits(Subject::Cluster), endpoints! {
        buckets [ADOPT]
        cluster [REMOVE_MEMBER SET_HOSTNAME FORGET_HOSTNAME CREATE_JOIN_TOKEN]
        cluster_backups [DOWNLOAD CREATE END_SCHEDULE]
        isolation [CHANGE]
        network [CHANGE SET_ADDRESSES]
        nodes [READMIT]
        notifications [SET_MAIL_SERVER]
        offers [PUT REMOVE]
        runtimes [INSTALL]
        users [SET_PROVIDER SET_LOGIN_POLICY]
    }),
];

impl Policy {
    /// The policy of an endpoint; none if it must be listed, but is not.
    pub fn declared(method: &str, path: &str, access: Access) -> Option<Self> {
        if let Some((policy, _)) = Self::listed().find(|(_, endpoint)| *endpoint == (method, path)) {
            return Some(policy);
        }

        if matches!(access, Access::Public | Access::Peer | Access::Renewal) {
            // These endpoints use no token.
            Some(Self::Free)
        } else if matches!(access, Access::Node | Access::Roles(_)) {
            // An administrator who acts as a node has the power of that node.
            Some(Self::Waits(Subject::Cluster))
        } else {
            // Reading is free, unless only administrators may read the response: it could contain a key.
            (method == "GET" && !matches!(access, Access::User(UserRole::Admin))).then_some(Self::Free)
        }
    }

    /// The listed endpoints, each with its policy, method and path.
    pub fn listed() -> impl Iterator<Item = (Self, (&'static str, &'static str))> {
        POLICIES.iter().flat_map(|(policy, endpoints)| endpoints.iter().map(|endpoint| (*policy, *endpoint)))
    }

    /// The policy's name in the OpenAPI document.
    pub const fn name(self) -> &'static str {
        match self {
            Self::Free => "none",
            Self::Writes | Self::Defines => "point",
            Self::Compared => "point_and_approval_of_warnings",
            Self::Waits(_) => "approval",
        }
    }
}
