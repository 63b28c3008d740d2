//! Runs the command of one SSH channel on a heart, and copies its input and output.

use std::sync::Arc;

use common::api::runs::{RunEnd, Terminal, TerminalSize};
use common::frames::{FrameKind, frame};
use common::secret::Secret;
use common::user::UserName;
use futures_util::{Stream, stream};
use pacemaker_core::users::rights::Rights;
use russh::server::Msg;
use russh::{Channel, ChannelMsg, ChannelReadHalf, ChannelWriteHalf, Error};
use tokio_util::sync::{CancellationToken, DropGuard};

use super::{COMMANDS_PER_USER_MAX, SshServer};
use crate::nodes::task::{RunningTask, SessionRequest, SessionUser, TaskEvent};

/// The user of a connection.
pub(super) struct SshUser {
    pub(super) name: UserName,
    pub(super) token: Secret,
    pub(super) rights: Rights,
}

/// SSH's number for standard error.
const STDERR: u32 = 1;

/// A command of a user that has not started yet.
pub(super) struct SessionCommand {
    pub(super) server: Arc<SshServer>,
    pub(super) user: Arc<SshUser>,
}

/// The kind of a channel. A forwarded port has neither error output nor an exit code.
#[derive(Clone, Copy, PartialEq, Eq)]
enum ChannelKind {
    Session,
    Forwarded,
}

impl SessionCommand {
    /// Waits for the client to name a command, and runs it.
    pub(super) async fn run_requested(self, mut channel: Channel<Msg>) {
        let mut terminal = None;
        let line = loop {
            match channel.wait().await {
                Some(ChannelMsg::RequestPty { term, col_width, row_height, .. }) => {
                    let size = size(col_width, row_height);
                    terminal = Some(Terminal { kind: term, size });
                }
                Some(ChannelMsg::Exec { command, .. }) => {
                    break String::from_utf8_lossy(&command).into_owned();
                }
                Some(ChannelMsg::RequestShell { .. }) => break "--help".to_owned(),
                Some(_) => {}
                None => return,
            }
        };

        self.run(channel, ChannelKind::Session, SessionRequest { line, terminal }).await;
    }

    /// Connects a forwarded port to the command that talks to its database.
    pub(super) async fn forward(self, channel: Channel<Msg>, line: String) {
        self.run(channel, ChannelKind::Forwarded, SessionRequest { line, terminal: None }).await;
    }

    async fn run(self, channel: Channel<Msg>, kind: ChannelKind, command: SessionRequest) {
        let (input, output) = channel.split();
        let closed = CancellationToken::new();
        let input = frames(input, closed.clone().drop_guard());

        let permit = self.server.commands.acquire(self.user.name.clone());
        let started = if permit.is_some() {
            let user = SessionUser { rights: &self.user.rights, token: self.user.token.clone() };
            self.server.one_offs.run_session(user, command, input).await
        } else {
            Err(format!(
                "you have {COMMANDS_PER_USER_MAX} commands and forwarded connections over SSH, which is the limit"
            ))
        };

        let relaying = async {
            let end = match started {
                Ok(task) => match closed.run_until_cancelled(copy(task, &output, kind)).await {
                    Some(end) => end?,
                    // The client has left, or the heart has.
                    None => RunEnd::failed("the connection to the node was lost"),
                },
                Err(reason) => RunEnd::failed(reason),
            };
            finish(&output, kind, end).await
        };
        if let Err(error) = relaying.await {
            tracing::debug!(user = %self.user.name, %error, "an SSH client left before the end of its command");
        }
    }
}

/// The client's input as frames. `closed` is dropped when the channel closes.
///
/// Only the client's own end of file ends the input. Otherwise, half of a dump could pass for a complete dump.
fn frames(input: ChannelReadHalf, closed: DropGuard) -> impl Stream<Item = Vec<u8>> + Send {
    stream::unfold((input, closed), |(mut input, closed)| async move {
        let next_frame = loop {
            match input.wait().await? {
                ChannelMsg::Data { data } => break frame(FrameKind::Input, &data),
                ChannelMsg::Eof => break frame(FrameKind::InputEnd, &[]),
                ChannelMsg::WindowChange { col_width, row_height, .. } => {
                    // Two numbers can always be serialized.
                    let size = serde_json::to_vec(&size(col_width, row_height)).unwrap_or_default();
                    break frame(FrameKind::Size, &size);
                }
                ChannelMsg::Close => return None,
                _ => {}
            }
        };
        Some((next_frame, (input, closed)))
    })
}

/// Sends a task's output to the client, and returns how the task ended.
async fn copy(mut task: RunningTask, output: &ChannelWriteHalf<Msg>, kind: ChannelKind) -> Result<RunEnd, Error> {
    loop {
        match task.next().await {
            TaskEvent::Output(bytes) => output.data_bytes(bytes).await?,
            TaskEvent::Errors(bytes) => send_error(output, kind, bytes).await?,
            TaskEvent::End(end) => return Ok(end),
        }
    }
}

async fn finish(output: &ChannelWriteHalf<Msg>, kind: ChannelKind, end: RunEnd) -> Result<(), Error> {
    if let Some(reason) = end.message {
        let text = format!("error: could not run the command\r\n  why: {reason}\r\n");
        send_error(output, kind, text.into_bytes()).await?;
    }
    if kind == ChannelKind::Session {
        output.exit_status(end.code.map_or(1, u32::from)).await?;
    }
    output.eof().await?;
    output.close().await
}

async fn send_error(output: &ChannelWriteHalf<Msg>, kind: ChannelKind, text: Vec<u8>) -> Result<(), Error> {
    if kind == ChannelKind::Session {
        return output.extended_data_bytes(STDERR, text).await;
    }
    let reason = String::from_utf8_lossy(&text);
    tracing::info!(why = reason.trim(), "could not forward a port over SSH");
    Ok(())
}

fn size(columns: u32, rows: u32) -> TerminalSize {
    TerminalSize { rows: u16::try_from(rows).unwrap_or(u16::MAX), columns: u16::try_from(columns).unwrap_or(u16::MAX) }
}
