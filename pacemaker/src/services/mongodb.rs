//! `paasmaker.service.mongodb`: a managed server that runs the official image.
//!
//! The server sets up its only account itself (`mongodb/start.sh`), so the pacemaker never connects to it. The names
//! of the account and the database are the same everywhere, so that a backup works in any application.
//! `pacemaker/views/src/managed_servers/images.rs` explains backups and restores.

use std::collections::BTreeMap;
use std::io;

use async_trait::async_trait;
use common::application::image::{HealthCommand, ImageSource, ImageSpec, Volume};
use common::launch::quoted;
use common::manifest::service;

use super::account::Account;
use super::{CreateResult, Provider, ServiceRequest};

/// A series with long-term support. A server keeps the image that it has pulled, but backups are its files: before
/// changing the image, check that the new series opens them.
const IMAGE: &str = "mongo:8.0";

/// The command that opens a shell beside the server. The password stays out of its arguments.
pub(crate) const SHELL: [&str; 9] = [
    "env",
    "HOME=/tmp",
    "mongosh",
    "--quiet",
    "--norc",
    "--nodb",
    "--shell",
    "--eval",
    "disableTelemetry(); \
     void (db = connect(`127.0.0.1:${process.env.PORT}/app`, 'app', process.env.SERVER_PASSWORD))",
];

pub(super) struct Mongodb;

#[async_trait]
impl Provider for Mongodb {
    fn name(&self) -> &'static str {
        service::MONGODB
    }

    async fn create(&self, request: ServiceRequest) -> CreateResult {
        let name = request.offer()?.username.clone();
        let account = Account {
            login: name.clone(),
            name,
            password: request.administrators_password()?,
            ..Account::for_request(&request)?
        };
        Ok(account.credentials("mongodb", "mongodb"))
    }

    /// The data is deleted with the server.
    async fn remove(&self, _: ServiceRequest) -> io::Result<()> {
        Ok(())
    }
}

/// The image of a new server.
pub(super) fn image() -> ImageSpec {
    let script = quoted(include_str!("mongodb/start.sh")).replace('%', "%%");
    ImageSpec {
        source: ImageSource::Registry { reference: IMAGE.to_owned(), digest: None },
        // Hearts recognize a managed server by the last word, and stop it after the applications.
        entrypoint: Some(format!("/bin/sh -c {script} paasmaker.server.mongodb")),
        command: None,
        // An agent that is not root cannot switch users.
        user: Some("0".to_owned()),
        directory: None,
        volumes: vec![Volume { name: "mongodb".to_owned(), path: "/data/db".to_owned(), is_file: false }],
        // Only sharded clusters use this volume.
        ephemeral: vec!["/data/configdb".to_owned()],
        files: BTreeMap::new(),
        health: Some(HealthCommand::default()),
        has_init: true,
        interpolates: false,
        is_updated: false,
        container: common::application::image::ContainerSpec::default(),
    }
}
