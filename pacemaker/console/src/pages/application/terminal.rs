//! A terminal for a one-off command or the shell of a service, over a WebSocket.
//!
//! The browser's first message says what to run. Then it sends keys, and gets the lines of the screen that change.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use axum::Router;
use axum::extract::ws::{Message, WebSocket};
use axum::extract::{Path, WebSocketUpgrade};
use axum::response::Response;
use axum::routing::get;
use common::api::NoQuery;
use common::api::runs::{RunEnd, RunRequest, Terminal, TerminalSize};
use common::frames::{FrameKind, frame};
use common::id::ApplicationId;
use common::manifest::service::{FILESYSTEM, database};
use futures_util::{StreamExt as _, TryStreamExt as _, stream};
use maud::html;
use serde::Deserialize;
use serde_json::json;
use tokio::sync::mpsc;
use tokio::time::{Instant, sleep_until};

use super::ApplicationPage;
use super::export::client_request;
use crate::Console;
use crate::api_calls::{PageResult, Visitor};
use crate::fields::field;
use crate::labels::current;
use crate::page::{Page, page};
use crate::screen::Screen;

/// The time between two updates of a screen that keeps changing.
const UPDATE_INTERVAL: Duration = Duration::from_millis(30);
/// Proxies close connections that are silent for a minute.
const KEEPALIVE_INTERVAL: Duration = Duration::from_secs(15);
/// The largest message, which is pasted text.
const MESSAGE_MAX_BYTES: usize = 1 << 20;
/// The most messages that wait for a program that does not read. Further keys are dropped, as by a real terminal.
const QUEUED_KEYS: usize = 64;

pub(super) fn routes() -> Router<Arc<Console>> {
    Router::new()
        .route("/apps/{application}/terminal", page(show))
        .route("/apps/{application}/run", crate::page::form(super::run::start))
        .route("/apps/{application}/terminal/socket", get(connect))
}

async fn show(visitor: Visitor, id: ApplicationId, _: NoQuery) -> PageResult<Page> {
    let app = ApplicationPage::of(&visitor, id).await?;
    let version = if app.may_change() { current(&app.view) } else { None };
    let Some(version) = version else {
        let reason = html! { p .empty { "Developers can open a terminal once a release is current." } };
        return Ok(app.page("/terminal").fixed(reason));
    };

    let types = version.instance_types.iter().map(|instance_type| {
        (format!("type:{}", instance_type.name), format!("A new instance of {}", instance_type.name))
    });
    let services = app
        .view
        .services
        .iter()
        .filter(|service| {
            service.kind.as_ref().is_some_and(|kind| kind.as_str() == FILESYSTEM || database(kind.as_str()).is_some())
        })
        .map(|service| (format!("service:{}", service.name), format!("The shell of {}", service.name)));

    Ok(app.page("/terminal").fixed(html! {
        form .fields .across data-terminal=(app.path("/terminal/socket")) {
            (field("Where", "target").choice(types.chain(services)))
            (field("Command", "command")
                .value("sh")
                .required()
                .hint("For an instance. The audit log records who ran it."))
            div .actions { button .main { "Open terminal" } span .hint role="status" {} }
        }
        div .terminal hidden {
            pre .log tabindex="0" role="log" aria-live="off" aria-label="Terminal output" {}
            textarea aria-label="Terminal input" autocapitalize="none" autocomplete="off" spellcheck="false" {}
        }
        p .hint { "Shift+Tab leaves the terminal. The command ends when you leave this page." }
        noscript { p .note { "The terminal needs JavaScript." } }
        (super::run::section(&app, version))
    }))
}

/// A message of the browser.
#[derive(Deserialize)]
#[serde(rename_all = "snake_case")]
enum BrowserMessage {
    Open { target: String, command: String, size: TerminalSize },
    Keys(String),
    Size(TerminalSize),
    Scroll(isize),
}

async fn connect(visitor: Visitor, Path(id): Path<ApplicationId>, upgrade: WebSocketUpgrade) -> PageResult<Response> {
    ApplicationPage::of(&visitor, id).await?;
    Ok(upgrade.max_message_size(MESSAGE_MAX_BYTES).on_upgrade(async move |mut socket| {
        let shutdown = visitor.console.shutdown.clone();
        if let Some(outcome) = shutdown.run_until_cancelled(run(&visitor, id, &mut socket)).await {
            let end = json!({ "end": outcome.unwrap_or_else(|error| error.to_string()) });
            // This fails if the browser has left.
            drop(socket.send(Message::text(end.to_string())).await);
        }
    }))
}

async fn receive(socket: &mut WebSocket) -> io::Result<BrowserMessage> {
    loop {
        match socket.recv().await.transpose().map_err(io::Error::other)? {
            Some(Message::Text(text)) => return Ok(serde_json::from_str(&text)?),
            Some(_) => {}
            None => return Err(io::ErrorKind::ConnectionAborted.into()),
        }
    }
}

fn build_run_request(target: &str, command: &str, size: TerminalSize) -> io::Result<RunRequest> {
    let request = match target.split_once(':') {
        Some(("service", name)) => client_request("shell", name),
        parts => RunRequest {
            command: common::launch::words(command).map_err(io::Error::other)?,
            instance_type: parts.map(|(_, name)| name.parse()).transpose().map_err(io::Error::other)?,
            skips_startup: false,
            ..client_request("", "")
        },
    };
    Ok(RunRequest { keeps_output: false, terminal: Some(Terminal { kind: "xterm".to_owned(), size }), ..request })
}

/// Connects a command to the browser, and returns how it has ended.
async fn run(visitor: &Visitor, id: ApplicationId, socket: &mut WebSocket) -> io::Result<String> {
    let BrowserMessage::Open { target, command, size } = receive(socket).await? else {
        return Err(io::ErrorKind::InvalidInput.into());
    };

    let (keys, mut queue) = mpsc::channel::<Vec<u8>>(QUEUED_KEYS);
    let input = stream::poll_fn(move |context| queue.poll_recv(context)).map(|bytes| Ok(bytes.into()));
    let started = visitor.run_in(id, &build_run_request(&target, &command, size)?, input.boxed()).await;
    let mut output = started.map_err(|refusal| io::Error::other(refusal.0.detail))?;

    let mut screen = Screen::new(size);
    let mut last_update = Instant::now();
    let mut next_update = Instant::now();

    loop {
        tokio::select! {
            biased;
            () = sleep_until(next_update) => {
                socket.send(Message::text(screen.update())).await.map_err(io::Error::other)?;
                last_update = Instant::now();
                next_update = last_update + KEEPALIVE_INTERVAL;
                continue;
            }
            message = receive(socket) => match message? {
                BrowserMessage::Keys(text) => {
                    screen.scroll(isize::MIN);
                    // If the queue is full, the keys are dropped: see `QUEUED_KEYS`.
                    drop(keys.try_send(frame(FrameKind::Input, text.as_bytes())));
                }
                BrowserMessage::Size(size) => {
                    screen.resize(size);
                    // If the queue is full, the new size is dropped like keys.
                    drop(keys.try_send(frame(FrameKind::Size, json!(size).to_string().as_bytes())));
                }
                BrowserMessage::Scroll(lines) => screen.scroll(lines),
                BrowserMessage::Open { .. } => {}
            },
            next = output.try_next() => match next? {
                Some((FrameKind::End, end)) => {
                    socket.send(Message::text(screen.update())).await.map_err(io::Error::other)?;
                    let RunEnd { code, message } = serde_json::from_slice(&end)?;
                    let code = code.unwrap_or_default();
                    return Ok(message.unwrap_or_else(|| format!("The command ended with code {code}.")));
                }
                Some((_, bytes)) => screen.print(&bytes),
                None => return Err(io::Error::other("The connection to the node was lost.")),
            },
        }
        next_update = last_update + UPDATE_INTERVAL;
    }
}
