//! The evidence that `package.json` describes a server, for projects that have another candidate too.

use common::pattern::pattern;
use serde_json::Value;

use super::{Start, detect_start, frameworks_of, read_package_json, script_words};
use crate::draft::{Process, Program};
use crate::evidence::dependencies::Dependencies;
use crate::source::Source;

/// Packages with which a program serves requests.
const SERVER_PACKAGES: &str = "express|fastify|koa|hono|@hapi/hapi|restify|polka|socket.io|@apollo/server|\
    @nestjs/core|@adonisjs/core|@strapi/strapi|next|nuxt|@sveltejs/adapter-node|@astrojs/node|@react-router/serve";

/// A program of `package.json` that may be the project's server.
pub(crate) struct NodeServer {
    pub(crate) command: String,
    /// True if the project also has a package for servers.
    pub(crate) has_server_package: bool,
}

/// The server that the rules for Node.js would start. A file such as `index.js` is not enough without a package for
/// servers, because libraries and frontends have it too.
pub(crate) fn find(source: &Source<'_>) -> Option<NodeServer> {
    let package = read_package_json(source)?.ok()?;
    let has_server_package = Dependencies::node(source).has(SERVER_PACKAGES);

    let command = match detect_start(source, &package, &frameworks_of(source))? {
        Start::Script(command) => command,
        Start::Command(command, _) if has_server_package => command,
        Start::Command(..) | Start::Site(_) | Start::BuildResult => return None,
    };
    calls_only_node(&package, &command).then_some(NodeServer { command, has_server_package })
}

/// True if a command runs a Node.js program, directly or through scripts, and no program in another language.
pub(crate) fn runs_node(source: &Source<'_>, command: &str) -> bool {
    read_package_json(source).and_then(Result::ok).is_some_and(|package| calls_only_node(&package, command))
}

/// Like `runs_node`, for the command of a process.
pub(crate) fn is_node_process(source: &Source<'_>, process: &Process) -> bool {
    matches!(&process.program, Program::Shell(command) if runs_node(source, command))
}

fn calls_only_node(package: &Value, command: &str) -> bool {
    let node = pattern!(r"^(node|nodemon|tsx|ts-node|pm2-runtime|next|nuxt|nest|strapi|fastify|react-router-serve)$");
    let other =
        pattern!(r"^(python[\d.]*|gunicorn|uvicorn|flask|celery|ruby|bundle|rails|php|java|go)$|\.(py|rb|php)$");

    let words = script_words(package, vec![command]);
    words.iter().any(|word| node.is_match(word)) && !words.iter().any(|word| other.is_match(word))
}
