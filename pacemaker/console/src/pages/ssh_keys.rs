//! The SSH keys on the page of the visitor's account.

use std::sync::Arc;

use axum::Router;
use common::api::NoQuery;
use common::api::ssh_keys::{ADD, LIST, NewSshKey, REMOVE};
use common::id::TokenId;
use maud::{Html, html};
use serde::Deserialize;

use crate::Console;
use crate::api_calls::{PageResult, Visitor};
use crate::labels::time;
use crate::page::{FormResponse, confirmation, form, redirect};

pub(super) fn routes() -> Router<Arc<Console>> {
    Router::new().route("/account/ssh-keys", form(add)).route("/account/ssh-keys/{key}/remove", form(remove))
}

/// The keys of the user with this name, and the form that adds a key.
pub(super) async fn section(visitor: &Visitor, user: &str) -> PageResult<Html> {
    let mut keys = visitor.get(&LIST, (), &NoQuery {}).await?;
    keys.retain(|key| key.user.as_str() == user);

    Ok(html! {
        h2 { "SSH keys" }
        @if !keys.is_empty() {
            table .rows {
                thead { tr { th { "Key" } th { "Last used" } th { span .unseen { "Actions" } } } }
                tbody { @for key in &keys { tr {
                    th scope="row" { (key.name) small .wide { (key.fingerprint) } }
                    td { @match key.last_used { Some(at) => (time(at)), None => "–" } }
                    td .actions {
                        form method="post" action={ "/account/ssh-keys/" (key.id) "/remove" } {
                            (confirmation(&format!("Remove {}? Its connections end immediately.", key.name)))
                            button .quiet .danger { "Remove" }
                        }
                    }
                } } }
            }
        }
        form .fields .across method="post" action="/account/ssh-keys" {
            label {
                "Public key"
                textarea name="key" rows="2" placeholder="ssh-ed25519 AAAA…" spellcheck="false" required {}
            }
            button { "Add key" }
            p .hint {
                "With a key, you can " a href="/manual/docs/start/ssh.md" { "use most commands over SSH" }
                ", without installing anything."
            }
        }
    })
}

#[derive(Deserialize)]
struct KeyForm {
    key: String,
}

async fn add(visitor: Visitor, (): (), form: KeyForm) -> PageResult<FormResponse> {
    let key = NewSshKey { public_key: form.key, user: None };
    visitor.change(&ADD, (), &key).await?;
    redirect("/account")
}

async fn remove(visitor: Visitor, id: TokenId, _: NoQuery) -> PageResult<FormResponse> {
    visitor.change(&REMOVE, id, &()).await?;
    redirect("/account")
}
