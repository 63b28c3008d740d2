//! `paasmaker.service.filesystem`: a directory on a node. The heart creates it when an instance needs it, and deletes
//! it when its assignment says so. This provider only says where processes find it. A directory from an offer is on
//! shared storage instead (`shared_directory`).

use std::io;

use async_trait::async_trait;
use common::manifest::service;

use super::{CheckResult, CreateResult, Provider, ServiceRequest, shared_directory};

pub(super) struct Filesystem;

#[async_trait]
impl Provider for Filesystem {
    fn name(&self) -> &'static str {
        service::FILESYSTEM
    }

    async fn create(&self, request: ServiceRequest) -> CreateResult {
        let mut credentials = service::directory_credentials(&request.service.name);
        if request.offer.is_some() {
            shared_directory::create(&request).await?;
            credentials.insert("shared".to_owned(), true.into());
        }
        Ok(credentials)
    }

    async fn remove(&self, request: ServiceRequest) -> io::Result<()> {
        match request.offer {
            Some(_) => shared_directory::remove(&request).await,
            // The node deletes the directory.
            None => Ok(()),
        }
    }

    async fn check(&self, request: ServiceRequest) -> CheckResult {
        shared_directory::check(&request).await
    }
}
