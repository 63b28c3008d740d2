//! Finds and lists the tokens of users and programs.

use common::api::tokens::RESTORE_PREFIX;
use common::id::TokenId;
use pacemaker_core::State;
use pacemaker_core::records::users::AccessToken;
use pacemaker_core::users::administrators;

/// The tokens of a cluster.
#[derive(Clone, Debug)]
pub struct TokenList {
    /// All tokens, in the order of their IDs.
    pub tokens: Vec<AccessToken>,
    /// True if the cluster's first token is still valid.
    pub has_first_token: bool,
}

/// The token of a user or a program, by the SHA-256 of its secret.
pub fn access_token<'a>(state: &'a State, hash: &str) -> Option<&'a AccessToken> {
    state.tokens().get(hash)
}

/// True for the token of `pm up --restore`. Only root on a pacemaker's machine can create it, because no user or
/// token can have the name of a node.
pub fn is_restore_token(state: &State, id: TokenId) -> bool {
    state.tokens().values().any(|token| {
        token.id == id
            && token.name.starts_with(RESTORE_PREFIX)
            && token.expires.is_some()
            && token.by.as_ref().is_some_and(|by| by.starts_with("node "))
    })
}

/// All tokens, and whether the cluster's first token is still valid.
pub fn access_tokens(state: &State) -> TokenList {
    let mut tokens: Vec<AccessToken> = state.tokens().values().cloned().collect();
    tokens.sort_by_key(|token| token.id);
    TokenList { tokens, has_first_token: administrators::has_first_token(state) }
}
