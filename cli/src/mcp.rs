//! `pm mcp`: the Model Context Protocol on standard input and output, one JSON-RPC message per line.
//!
//! It has three tools: `manual`, and two that run `pm` itself (`commands`). Requests are answered one after another.

mod commands;
mod manual;

use serde_json::{Value, json};
use tokio::io::{AsyncBufReadExt as _, AsyncReadExt as _, BufReader};

use self::commands::{CommandRunner, Effect};
use crate::connection::access::GlobalArguments;
use crate::error::{CommandError, CommandResult};
use crate::terminal::output::Output;

/// The advice for agents. Its list is also the server's instructions.
pub(crate) const SKILL: &str = include_str!("mcp/SKILL.md");

/// The versions of the protocol whose tools work like this, newest first.
const VERSIONS: [&str; 4] = ["2025-11-25", "2025-06-18", "2025-03-26", "2024-11-05"];
/// The longest message: far more than a command with a certificate as its input.
const MESSAGE_MAX_BYTES: u64 = 4 << 20;
/// The codes of JSON-RPC.
const PARSE_ERROR: i32 = -32_700;
const METHOD_NOT_FOUND: i32 = -32_601;

/// Answers messages until the input ends. `verbs` is the definition of the command line.
pub(crate) async fn serve(global: &GlobalArguments, verbs: clap::Command) -> CommandResult {
    let (mut input, mut runner) = (
        BufReader::new(tokio::io::stdin()),
        CommandRunner::new(global, verbs),
    );
    loop {
        let mut line = Vec::new();
        let read = (&mut input)
            .take(MESSAGE_MAX_BYTES)
            .read_until(b'\n', &mut line)
            .await;
        match read.map_err(|error| CommandError::file("read a message", &error))? as u64 {
            0 => return Ok(()),
            MESSAGE_MAX_BYTES => {
                return Err(CommandError::usage(
                    "read a message",
                    "it is longer than 4 MiB",
                ));
            }
            _ if line.trim_ascii().is_empty() => continue,
            _ => {}
        }
        let response = match serde_json::from_slice::<Value>(&line) {
            // Notifications get no response.
            Ok(message) if message.get("id").is_none() => continue,
            Ok(message) => respond(&message, &mut runner).await,
            Err(_) => failure(&Value::Null, PARSE_ERROR, "The message is not JSON."),
        };
        Output::new(global.format).bytes(format!("{response}\n").as_bytes())?;
    }
}

async fn respond(message: &Value, runner: &mut CommandRunner) -> Value {
    let (id, parameters) = (&message["id"], &message["params"]);
    let result = match message["method"].as_str().unwrap_or_default() {
        "initialize" => {
            let wanted = VERSIONS
                .into_iter()
                .find(|version| parameters["protocolVersion"] == *version);
            json!({
                "protocolVersion": wanted.unwrap_or(VERSIONS[0]),
                "capabilities": { "tools": {} },
                "serverInfo": { "name": "paasmaker", "version": agent::VERSION },
                "instructions": SKILL.rsplit("---\n").next(),
            })
        }
        "ping" => json!({}),
        "tools/list" => {
            json!({ "tools": [manual::tool(), Effect::Reads.tool(), Effect::Changes.tool()] })
        }
        "tools/call" => {
            let arguments = &parameters["arguments"];
            let (text, is_error) = match parameters["name"].as_str().unwrap_or_default() {
                "manual" => (
                    manual::look_up(arguments["query"].as_str().unwrap_or_default()),
                    false,
                ),
                "inspect" => runner.call(Effect::Reads, arguments).await,
                "change" => runner.call(Effect::Changes, arguments).await,
                _ => ("There is no such tool.".to_owned(), true),
            };
            json!({ "content": [{ "type": "text", "text": text }], "isError": is_error })
        }
        _ => {
            return failure(
                id,
                METHOD_NOT_FOUND,
                "This server does not have this method.",
            );
        }
    };
    json!({ "jsonrpc": "2.0", "id": id, "result": result })
}

fn failure(id: &Value, code: i32, message: &str) -> Value {
    json!({ "jsonrpc": "2.0", "id": id, "error": { "code": code, "message": message } })
}
