//! `paasmaker.service.program`: a service that an administrator's program provides.
//!
//! ```text
//! services/search create   makes it, or finds it made     ◄── {"application": "shop", "service": "db", …}
//! services/search bind     says how it is reached         ──► {"url": "http://…", "password": "…"}
//! services/search remove   removes it with its data
//! ```
//! Every request comes as JSON on standard input, and may be repeated. The program is on each machine with a
//! pacemaker, in `services` of the data directory, under the name of the offer, and runs as the agent's user.

use std::io;
use std::os::unix::fs::PermissionsExt as _;
use std::path::PathBuf;

use async_trait::async_trait;
use common::manifest::service;
use serde_json::{Map, Value, json};

use super::{CheckResult, CreateResult, Provider, ServiceRequest};
use crate::hook::{self, spawn_error};

pub(super) struct Program;

#[async_trait]
impl Provider for Program {
    fn name(&self) -> &'static str {
        service::PROGRAM
    }

    async fn create(&self, request: ServiceRequest) -> CreateResult {
        invoke(&request, "create").await?;
        let output = invoke(&request, "bind").await?;

        // The error does not quote the output, which may contain secrets.
        let is_scalar = |value: &Value| !value.is_object() && !value.is_array();
        match serde_json::from_slice::<Map<String, Value>>(&output) {
            Ok(credentials) if credentials.values().all(is_scalar) => Ok(credentials),
            _ => {
                let reason = "its output for `bind` is not a JSON object of texts and numbers";
                Err(io::Error::new(io::ErrorKind::InvalidData, reason))
            }
        }
    }

    async fn remove(&self, request: ServiceRequest) -> io::Result<()> {
        invoke(&request, "remove").await.map(drop)
    }

    async fn check(&self, request: ServiceRequest) -> CheckResult {
        let program = program(&request);
        let metadata = tokio::fs::metadata(&program).await.map_err(|error| spawn_error(&program, &error))?;
        let is_executable = metadata.permissions().mode() & 0o111 != 0;
        if !is_executable {
            return Err(io::Error::other("its program is not executable: run chmod +x"));
        }

        Ok(program.display().to_string())
    }
}

/// The path of the program. It is inside the directory of programs, because the names of offers contain no slashes.
fn program(request: &ServiceRequest) -> PathBuf {
    request.programs.join(request.service.plugin.as_str())
}

/// Runs the program, and returns its output.
async fn invoke(request: &ServiceRequest, action: &str) -> io::Result<Vec<u8>> {
    let purpose = format!("{} {} of a program", request.owner, request.service.name);
    let input = json!({
        "application": request.name,
        "application_id": request.owner,
        "service": request.service.name,
        "parameters": request.service.parameters.reveal(),
        // A password for programs that need one; it is always the same for a service.
        "password": request.sealer.password(&purpose).reveal(),
    });
    hook::call(&program(request), action, &input).await
}
