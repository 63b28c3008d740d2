//! Gets access to the cluster from root on its first pacemaker.

use common::api::{NoQuery, tokens, users};
use common::node_settings::Endpoint;
use common::secret::Secret;
use common::time::Span;

use super::server::Server;
use super::{ACTION, ports};
use crate::commands::machine::{NodeFacts, Step};
use crate::connection::Connection;
use crate::connection::access::{Access, GlobalArguments};
use crate::connection::credentials::{Logins, log_in};
use crate::error::{CommandError, CommandResult};
use crate::system::random_text;
use crate::terminal::output::Output;

/// The lifetime of a restore's token. If a restore takes longer, the same command continues it.
const RESTORE_TOKEN_TTL: Span = Span::seconds(24 * 3_600);

/// The first server that has a pacemaker.
pub(super) struct FirstPacemaker<'a> {
    server: &'a Server<'a>,
    node: &'a NodeFacts,
    url: String,
    global: &'a GlobalArguments,
}

impl<'a> FirstPacemaker<'a> {
    /// Finds the first pacemaker among the servers, and checks that its API can be reached.
    pub(super) async fn find(servers: &'a [Server<'a>], global: &'a GlobalArguments) -> CommandResult<Self> {
        let (server, node) = servers
            .iter()
            .filter_map(|server| Some((server, server.facts.node.as_ref()?)))
            .find(|(_, node)| node.is_pacemaker())
            .ok_or_else(|| {
                CommandError::usage(ACTION, "none of these machines is a pacemaker").next("name one too, or use --add")
            })?;

        ports::check_api(server, node).await?;
        let api = Endpoint { host: server.host().to_owned(), port: node.api_port };
        Ok(Self { server, node, url: format!("https://{api}"), global })
    }

    /// Logs in, with a new token unless the present login works.
    pub(super) async fn log_in(&self) -> CommandResult<Connection> {
        let url = &self.url;
        let authority = &self.node.authority;
        let mut logins = Logins::load()?;
        if let Some(login) = logins.get(url).filter(|login| login.authority.as_ref() == Some(authority)) {
            let connection = self.connect(&login.token)?;
            // Only administrators may list users. Only a refusal is a reason to create another token.
            let listed = connection.client.get(&users::LIST, (), &NoQuery {}).await;
            let is_refused =
                listed.is_err_and(|error| error.problem().is_some_and(|problem| [401, 403].contains(&problem.status)));
            if !is_refused {
                logins.choose(url, None);
                logins.save()?;
                return Ok(connection);
            }
        }

        let token = self.create_token("pm-up-", None)?;
        log_in(url, token.reveal(), Some(authority))?;
        self.connect(token.reveal())
    }

    /// Connects with a token that needs no approvals, because the console may not be reachable yet. The token is never
    /// saved.
    pub(super) fn connect_for_restore(&self) -> CommandResult<Connection> {
        let token = self.create_token(tokens::RESTORE_PREFIX, Some(RESTORE_TOKEN_TTL))?;
        self.connect(token.reveal())
    }

    fn create_token(&self, prefix: &str, ttl: Option<Span>) -> CommandResult<Secret> {
        // The hostname is only a part of the token's name, so it may be missing.
        let machine = nix::unistd::gethostname().unwrap_or_default();
        let name = format!("{prefix}{}-{:.6}", machine.display(), random_text()?);
        self.server.run_step(&Step::CreateToken { name, ttl })
    }

    fn connect(&self, token: &str) -> CommandResult<Connection> {
        let access = Access { authority: Some(self.node.authority.clone()), ..Access::plain(&self.url, token) };
        Connection::to(access, self.global.workspace.clone(), Output::new(self.global.format))
    }
}

/// Revokes the token of a restore, and the tokens left by interrupted runs.
pub(super) async fn revoke_restore_tokens(login: &Connection) -> CommandResult {
    let action = "revoke the token of the restore";
    for token in login.get(&tokens::LIST, (), action).await? {
        let is_from_node = token.created_by.is_some_and(|creator| creator.starts_with("node "));
        if is_from_node && token.name.starts_with(tokens::RESTORE_PREFIX) {
            login.change(&tokens::REVOKE, token.id, &(), action).await?;
        }
    }
    Ok(())
}
