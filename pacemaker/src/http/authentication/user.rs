//! People and programs: the holder of a token, and what the token allows.

use std::collections::BTreeMap;
use std::collections::btree_map::Entry;
use std::net::IpAddr;

use common::api::{Method, account, applications, cluster, domains, nodes, sessions};
use common::id::TokenId;
use common::rights::UserRole;
use common::secret::Secret;
use common::text::join_or;
use common::time::{Span, Timestamp};
use http::StatusCode;
use node::tls::wall_clock;
use pacemaker_core::State;
use pacemaker_core::lookups::scopes::describe_scope;
use pacemaker_core::records::users::{Author, Scope};
use pacemaker_core::users::holder::{self, Holder};
use parking_lot::Mutex;

use crate::http::error::{ApiResult, Failure};

/// How precisely the last use of a token is recorded.
const RECORD_INTERVAL: Span = Span::seconds(3600);
/// How many of the user's roles a refusal names.
const ROLES_NAMED: usize = 3;
/// What a session can use while it lacks a required second factor: enough to set that up, and to log out.
const SETUP_ROUTES: [&str; 4] =
    [account::VIEW.path, account::SET_SECOND_FACTOR.path, sessions::WHOAMI.path, sessions::LOG_OUT.path];

/// The routes that a token for domains can use: the domains, and enough for `pm` to log in and to find the application.
const DOMAIN_ROUTES: [(Method, &str); 8] = [
    (domains::LIST.method, domains::LIST.path),
    (domains::ADD.method, domains::ADD.path),
    (domains::CHECK.method, domains::CHECK.path),
    (domains::REMOVE.method, domains::REMOVE.path),
    (applications::LIST.method, applications::LIST.path),
    (sessions::WHOAMI.method, sessions::WHOAMI.path),
    (cluster::VIEW.method, cluster::VIEW.path),
    (nodes::PACEMAKERS.method, nodes::PACEMAKERS.path),
];

/// The holder of a token.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct User {
    /// SHA-256 of the secret.
    hash: Secret,
    pub(crate) holder: Holder,
    /// Where the request comes from.
    pub(crate) address: Option<IpAddr>,
}

impl User {
    /// The holder of the token with this SHA-256; none if it is unknown or belongs to a node.
    pub(super) fn from_token(state: &State, hash: &str, address: Option<IpAddr>) -> Option<Self> {
        Some(Self { hash: Secret::new(hash.to_owned()), holder: holder::holder(state, hash)?, address })
    }

    /// True while the token is neither revoked nor expired, and has not lost any of its rights.
    pub(super) fn is_still_valid(&self, state: &State) -> bool {
        let has_same_rights = holder::holder(state, self.hash.reveal())
            .is_some_and(|current| current.rights.includes(&self.holder.rights));
        has_same_rights && !self.has_expired(wall_clock())
    }

    pub(crate) fn has_expired(&self, now: Timestamp) -> bool {
        self.holder.expires.is_some_and(|expires| expires <= now)
    }

    /// Refuses a session that lacks a required second factor. Having no roles is not enough for that, because some
    /// endpoints need none, such as the one that adds an SSH key.
    pub(super) fn check_second_factor(&self, route: &'static str) -> ApiResult<()> {
        if !self.holder.lacks_second_factor || SETUP_ROUTES.contains(&route) {
            return Ok(());
        }
        Err(Failure::new(
            StatusCode::FORBIDDEN,
            account::SECOND_FACTOR_REQUIRED,
            "Set up two-factor authentication first.",
            "This cluster requires two-factor authentication. Sign in to the console with your password, and set it \
             up there.",
        ))
    }

    /// Refuses a token for domains everywhere else. So a new endpoint is closed to it by default.
    pub(super) fn check_domains_only(&self, method: &str, route: &str) -> ApiResult<()> {
        let is_open = |(open, path): &(Method, &str)| open.as_str().eq_ignore_ascii_case(method) && *path == route;
        if !self.holder.domains_only || DOMAIN_ROUTES.iter().any(is_open) {
            return Ok(());
        }
        Err(Failure::token_forbids(format!(
            "The token `{}` can only list, add, check and remove the domains of its application.",
            self.holder.name
        )))
    }

    /// The author to record with a change.
    pub(crate) fn author(&self) -> Author {
        Author { name: self.holder.name.clone(), address: self.address }
    }

    /// The refusal that names the missing role, and the roles that the user has.
    pub(crate) fn missing_role(&self, state: &State, role: UserRole, scope: Option<Scope>) -> Failure {
        let needed_scope = scope.map_or_else(String::new, |scope| describe_scope(state, scope));
        let actual_roles = self.describe_roles(state);
        Failure::token_forbids(format!("This needs the role `{role}`{needed_scope}, but {actual_roles}."))
    }

    /// The roles that the user has, as the end of a refusal.
    pub(crate) fn describe_roles(&self, state: &State) -> String {
        let role_descriptions: Vec<String> = self
            .holder
            .rights
            .grants
            .iter()
            .take(ROLES_NAMED)
            .map(|grant| {
                let scope = describe_scope(state, grant.scope);
                format!("the role `{}`{scope}", grant.role)
            })
            .collect();
        let roles = join_or(&role_descriptions, " and ", "no role");

        let name = &self.holder.name;
        match &self.holder.user {
            Some(_) if self.holder.is_login => format!("`{name}` has {roles}"),
            Some(user) => {
                format!("the token `{name}` has {roles}, and can do no more than `{user}`, who created it")
            }
            None => format!("the token `{name}` has {roles}"),
        }
    }
}

/// The refusal of a token that has expired.
pub(super) fn expired(user: &User) -> Failure {
    let credential =
        if user.holder.is_login { "Your login".to_owned() } else { format!("The token `{}`", user.holder.name) };
    Failure::unauthenticated(&format!(
        "{credential} has expired; log in again, or ask an administrator for another token."
    ))
}

/// The refusal of a token that was revoked while it was in use.
pub(super) fn revoked() -> Failure {
    Failure::unauthenticated("The token was revoked.")
}

/// The refusal both for what does not exist and for what is hidden from the user, so that users cannot tell which.
pub(super) fn not_visible() -> Failure {
    Failure::not_found(
        "not_found",
        "This does not exist, or your token has no access to it; `pm status` shows what you can see.",
    )
}

/// When the use of each token was last recorded.
#[derive(Debug, Default)]
pub(crate) struct TokenUses(Mutex<BTreeMap<TokenId, Timestamp>>);

impl TokenUses {
    /// The token, if its use should be recorded now.
    pub(super) fn is_due(&self, user: &User, now: Timestamp) -> Option<TokenId> {
        let token = user.holder.token?;
        let is_recent = |recorded: Timestamp| now < recorded.after(RECORD_INTERVAL);
        if user.holder.last_used.is_some_and(is_recent) {
            return None;
        }

        let mut uses = self.0.lock();
        uses.retain(|_, recorded| is_recent(*recorded));
        let Entry::Vacant(entry) = uses.entry(token) else {
            return None;
        };
        entry.insert(now);
        Some(token)
    }
}
