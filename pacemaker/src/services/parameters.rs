//! `paasmaker.service.parameters`: something that already exists, and that the manifest describes.

use std::io;

use async_trait::async_trait;
use common::manifest::service;

use super::{CreateResult, Provider, ServiceRequest};

pub(super) struct Parameters;

#[async_trait]
impl Provider for Parameters {
    fn name(&self) -> &'static str {
        service::PARAMETERS
    }

    async fn create(&self, request: ServiceRequest) -> CreateResult {
        Ok(request.service.parameters.reveal().clone().into_iter().collect())
    }

    async fn remove(&self, _: ServiceRequest) -> io::Result<()> {
        Ok(())
    }
}
