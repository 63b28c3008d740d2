//! `pm mcp`: the Model Context Protocol on standard input and output, one JSON-RPC message per line.
//!
//! It has three tools: `manual`, and two that run `pm` itself (`commands`). Requests run concurrently.
//! Cancelling a request kills its `pm`, but a job that it has started belongs to the cluster, and continues.

mod commands;
mod manual;
mod results;

use std::collections::BTreeMap;

use futures_util::future::{AbortHandle, Abortable, FutureExt as _, LocalBoxFuture, abortable};
use futures_util::stream::{FuturesUnordered, StreamExt as _};
use serde_json::{Value, json};
use tokio::io::{AsyncBufReadExt as _, AsyncReadExt as _, BufReader, Stdin};

use self::commands::{CommandRunner, Effect};
use crate::connection::access::GlobalArguments;
use crate::error::{CommandError, CommandResult};
use crate::terminal::output::Output;

/// The advice for agents. Its list is also the server's instructions.
pub(crate) const SKILL: &str = include_str!("mcp/SKILL.md");

/// The versions of the protocol whose tools work like this, newest first.
const PROTOCOL_VERSIONS: [&str; 4] = ["2025-11-25", "2025-06-18", "2025-03-26", "2024-11-05"];
/// The longest message: far more than a command with a certificate as its input.
const MESSAGE_MAX_BYTES: u64 = 4 << 20;
/// The most calls at a time. Each may be a process.
const CALLS_MAX: usize = 32;
/// The codes of JSON-RPC.
const PARSE_ERROR: i32 = -32_700;
const METHOD_NOT_FOUND: i32 = -32_601;
const INTERNAL_ERROR: i32 = -32_603;
const NOT_JSON: &str = "The message is not JSON.";

/// The answer of a tool to the agent.
struct ToolResult {
    text: String,
    is_error: bool,
}

impl ToolResult {
    fn error(text: impl Into<String>) -> Self {
        Self { text: text.into(), is_error: true }
    }
}

/// Serves until the input has ended and all requests are answered. `verbs` is the definition of the command line.
pub(crate) async fn serve(global: &GlobalArguments, verbs: clap::Command) -> CommandResult {
    let runner = &CommandRunner::new(global, verbs);
    let output = Output::new(global.format);
    let send = |response: &Value| output.bytes(format!("{response}\n").as_bytes());
    let mut input = BufReader::new(tokio::io::stdin());
    let mut buffer = Vec::new();
    let mut requests = FuturesUnordered::<Abortable<LocalBoxFuture<'_, Value>>>::new();
    let mut handles = BTreeMap::<String, AbortHandle>::new();
    let mut is_open = true;

    loop {
        let line = tokio::select! {
            biased;
            Some(outcome) = requests.next() => {
                // A cancelled request gets no response.
                if let Ok(response) = outcome {
                    handles.remove(&response["id"].to_string());
                    send(&response)?;
                }
                continue;
            }
            line = read_line(&mut input, &mut buffer), if is_open => line?,
            else => return Ok(()),
        };
        is_open = !line.is_empty();

        match serde_json::from_slice::<Value>(&line) {
            Ok(message) if message["method"] == "notifications/cancelled" => {
                if let Some(handle) = handles.remove(&message["params"]["requestId"].to_string()) {
                    handle.abort();
                }
            }
            // Notifications get no response.
            Ok(message) if message.get("id").is_none() => {}
            Ok(message) if message["method"] == "tools/call" && requests.len() >= CALLS_MAX => {
                let reason = "Too many commands are running. Try again when one has finished.";
                send(&failure(&message["id"], INTERNAL_ERROR, reason))?;
            }
            Ok(message) => {
                let id = message["id"].to_string();
                let (request, handle) = abortable(respond(message, runner).boxed_local());
                handles.insert(id, handle);
                requests.push(request);
            }
            Err(_) if line.trim_ascii().is_empty() => {}
            Err(_) => send(&failure(&Value::Null, PARSE_ERROR, NOT_JSON))?,
        }
    }
}

/// Reads a line, which is empty at the end of the input. If this is interrupted, `buffer` keeps what was read.
async fn read_line(input: &mut BufReader<Stdin>, buffer: &mut Vec<u8>) -> CommandResult<Vec<u8>> {
    const ACTION: &str = "read a message";
    let mut limited = input.take(MESSAGE_MAX_BYTES - buffer.len() as u64);
    limited.read_until(b'\n', buffer).await.map_err(|error| CommandError::file(ACTION, &error))?;
    if limited.limit() == 0 {
        return Err(CommandError::usage(ACTION, "it is longer than 4 MiB"));
    }
    Ok(std::mem::take(buffer))
}

async fn respond(message: Value, runner: &CommandRunner) -> Value {
    let id = &message["id"];
    let parameters = &message["params"];

    let result = match message["method"].as_str().unwrap_or_default() {
        "initialize" => {
            let wanted = PROTOCOL_VERSIONS.into_iter().find(|version| parameters["protocolVersion"] == *version);
            json!({
                "protocolVersion": wanted.unwrap_or(PROTOCOL_VERSIONS[0]),
                "capabilities": { "tools": {} },
                "serverInfo": { "name": "paasmaker", "version": version::VERSION },
                "instructions": SKILL.rsplit("---\n").next(),
            })
        }
        "ping" => json!({}),
        "tools/list" => {
            json!({ "tools": [manual::tool(), Effect::Reads.tool(), Effect::Changes.tool()] })
        }
        "tools/call" => {
            let arguments = &parameters["arguments"];
            let ToolResult { text, is_error } = match parameters["name"].as_str().unwrap_or_default() {
                "manual" => {
                    let text = manual::look_up(arguments["query"].as_str().unwrap_or_default());
                    ToolResult { text, is_error: false }
                }
                "inspect" => runner.call(Effect::Reads, arguments).await,
                "change" => runner.call(Effect::Changes, arguments).await,
                _ => ToolResult::error("There is no such tool."),
            };
            json!({ "content": [{ "type": "text", "text": text }], "isError": is_error })
        }
        _ => {
            return failure(id, METHOD_NOT_FOUND, "This server does not have this method.");
        }
    };

    json!({ "jsonrpc": "2.0", "id": id, "result": result })
}

fn failure(id: &Value, code: i32, message: &str) -> Value {
    json!({ "jsonrpc": "2.0", "id": id, "error": { "code": code, "message": message } })
}
