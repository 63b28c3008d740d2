//! Setting up and turning off the visitor's second factor.

use std::fmt::Write as _;
use std::sync::Arc;

use axum::Router;
use common::api::NoQuery;
use common::api::account::{
    AccountView, Authenticator, CODE_REFUSED, PASSWORD_REFUSED, SET_SECOND_FACTOR, SecondFactorRequest, VIEW,
};
use common::secret::Secret;
use data_encoding::BASE32_NOPAD;
use maud::{Html, html};
use qrcode::{Color, QrCode};
use serde::Deserialize;

use super::ACCOUNT_MANUAL;
use super::entry::{code_input, random_error};
use crate::Console;
use crate::api_calls::{PageResult, Visitor};
use crate::fields::invalid;
use crate::labels::{Tone, pluralize, state};
use crate::page::{EMPTY, FormResponse, Page, Section, field_error, form, page, redirect};

/// The length of a key that RFC 4226 recommends.
const KEY_BYTES: usize = 20;
/// The number of recovery codes.
const RECOVERY_CODES: usize = 10;
/// The white border that scanners need around a QR code, in modules.
const QR_BORDER: usize = 4;

pub(super) fn routes() -> Router<Arc<Console>> {
    Router::new()
        .route("/account/second-factor", page(show).merge(form(turn_on)))
        .route("/account/second-factor/remove", form(turn_off))
}

/// The section of "My account".
pub(super) fn section(account: &AccountView) -> Html {
    html! {
        h2 { "Two-factor authentication" }
        @if account.has_second_factor {
            p {
                (state(Tone::Good, "On")) br;
                "Signing in with your password also needs a code from your authenticator app."
            }
            p .hint {
                (pluralize(account.recovery_codes, "recovery code"))
                " left. For new ones, turn it off and set it up again."
            }
            details {
                summary { "Turn off" }
                form .fields .below method="post" action="/account/second-factor/remove" {
                    (password_field())
                    button .danger { "Turn off two-factor authentication" }
                }
            }
        } @else {
            p { (state(Tone::Off, "Off")) br; "Anyone who learns your password can sign in as you." }
            a .button href="/account/second-factor" { "Set up two-factor authentication" }
        }
    }
}

fn password_field() -> Html {
    html! { label { "Your password" input type="password" name="password" autocomplete="current-password" required; } }
}

async fn show(visitor: Visitor, (): (), _: NoQuery) -> PageResult<Page> {
    // This is also the address of the recovery codes, which a new key would void.
    let account = visitor.get(&VIEW, (), &NoQuery {}).await?;
    if account.has_second_factor {
        let page = Page::new(Section::Outside, "Two-factor authentication").with_manual(ACCOUNT_MANUAL);
        return Ok(page.part(html! { h1 { "My account" } (section(&account)) }));
    }

    let mut key = [0; KEY_BYTES];
    getrandom::fill(&mut key).map_err(|error| random_error(&error))?;
    setup(&visitor, &BASE32_NOPAD.encode(&key), EMPTY).await
}

/// The form for a key. The cluster stores the key only once a code has confirmed it.
async fn setup(visitor: &Visitor, key: &str, error: Html) -> PageResult<Page> {
    let url = key_url(&visitor.origin(), visitor.rights().await?.name(), key);
    let is_required = visitor.get(&VIEW, (), &NoQuery {}).await?.needs_second_factor;

    Ok(Page::new(Section::Outside, "Two-factor authentication").with_manual(ACCOUNT_MANUAL).fixed(html! {
        h1 { "Set up two-factor authentication" }
        @if is_required { p .note { "This cluster requires two-factor authentication. Set it up to continue." } }
        p { "Scan this with an authenticator app, or " a href=(url) { "open the app on this device" } "." }
        (qr_code(&url))
        p { "Or enter the key: " code data-copy { (key) } }
        form .fields method="post" action="/account/second-factor" {
            input type="hidden" name="key" value=(key);
            (error)
            label { "Code from the app" (code_input()) }
            (password_field())
            div .actions { button .main { "Turn on" } a .button href="/account" { "Cancel" } }
            p .hint {
                "This ends all your other sessions. The next page has recovery codes, in case you lose the device."
            }
        }
    }))
}

/// The URL that gives a key to an app, which lists it under the console's hostname and the user's name.
fn key_url(origin: &str, user: &str, key: &str) -> String {
    let mut host = origin.split(':').nth(1).unwrap_or_default().to_owned();
    host.retain(|character| character.is_ascii_alphanumeric() || matches!(character, '.' | '-'));
    let issuer = if host.is_empty() { "Paasmaker" } else { &host };
    // Some apps would read a plus sign as a space.
    let user = user.replace('+', "%2B");
    format!("otpauth://totp/{issuer}:{user}?secret={key}&issuer={issuer}")
}

/// A QR code of the text; empty if the text is too long for that. The page has the key as text too.
fn qr_code(text: &str) -> Html {
    let Ok(code) = QrCode::new(text) else {
        return EMPTY;
    };

    let width = code.width();
    let mut path = String::new();
    for (index, color) in code.into_colors().into_iter().enumerate() {
        if color == Color::Dark {
            let x = index % width + QR_BORDER;
            let y = index / width + QR_BORDER;
            // Writing to a string cannot fail.
            write!(path, "M{x} {y}h1v1h-1z").unwrap_or_default();
        }
    }

    let size = width + 2 * QR_BORDER;
    html! {
        svg .qr viewBox={ "0 0 " (size) " " (size) } role="img" aria-label="QR code with the key" { path d=(path) {} }
    }
}

#[derive(Deserialize)]
struct SetupForm {
    key: String,
    code: Secret,
    password: Secret,
}

/// Four groups of five digits, which the keypad of a phone can type.
fn recovery_code() -> PageResult<Secret> {
    let groups = (0..4)
        .map(|_| getrandom::u64().map(|random| format!("{:05}", random % 100_000)))
        .collect::<Result<Vec<String>, _>>()
        .map_err(|error| random_error(&error))?;
    Ok(Secret::new(groups.join("-")))
}

fn show_codes(codes: &[Secret]) -> FormResponse {
    let page = Page::new(Section::Outside, "Recovery codes").with_manual(ACCOUNT_MANUAL).fixed(html! {
        h1 { "Your recovery codes" }
        p { "Two-factor authentication is on. Each of these codes replaces the app once. Keep them in a safe place: \
             they are shown only now." }
        pre .codes data-copy { @for code in codes { (code.reveal()) "\n" } }
        a .button .main href="/account" { "Done" }
    });
    FormResponse::Show(Box::new(page))
}

async fn turn_on(visitor: Visitor, (): (), form: SetupForm) -> PageResult<FormResponse> {
    if visitor.get(&VIEW, (), &NoQuery {}).await?.has_second_factor {
        return Err(invalid("two-factor authentication is already on, and its recovery codes stay valid"));
    }

    let codes = (0..RECOVERY_CODES).map(|_| recovery_code()).collect::<PageResult<Vec<Secret>>>()?;
    let request = SecondFactorRequest {
        password: form.password.clone(),
        authenticator: Some(Authenticator {
            key: Secret::new(form.key.clone()),
            code: form.code.clone(),
            recovery_codes: codes.clone(),
        }),
    };

    let Err(refusal) = visitor.change(&SET_SECOND_FACTOR, (), &request).await else {
        return Ok(show_codes(&codes));
    };

    let field = match refusal.0.code.as_str() {
        CODE_REFUSED => "code",
        PASSWORD_REFUSED => "password",
        _ => return Err(refusal),
    };
    // The app already has this key, so the form keeps it.
    let page = setup(&visitor, &form.key, field_error(field, refusal.0.message())).await?;
    Ok(FormResponse::Invalid(Box::new(page)))
}

#[derive(Deserialize)]
struct PasswordForm {
    password: Secret,
}

async fn turn_off(visitor: Visitor, (): (), form: PasswordForm) -> PageResult<FormResponse> {
    let request = SecondFactorRequest { password: form.password, authenticator: None };
    visitor.change(&SET_SECOND_FACTOR, (), &request).await?;
    redirect("/account")
}
