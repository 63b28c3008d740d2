//! Managed servers that run from an image, as MongoDB does.
//!
//! Nodes have none of their programs, so their data is treated as files. The orders and backups belong to the service,
//! but the client copies the server's volume, as for any image, and the server stops while a restore swaps the files.

use common::application::image::{Capability, ImageSpec, VOLUMES};
use common::application::{PrepareSpec, Program, VersionSpec};
use common::id::{ApplicationId, InstanceId, NameError, ServiceName};
use common::instance::InstanceState;
use common::manifest::service::runs_in_image;

use super::ServerState;
use crate::records::applications::Application;
use crate::records::outcome::{Rejection, RejectionCode};
use crate::state::State;
use crate::transition::Transition;

impl State {
    /// The managed server of a service, if it runs from an image.
    pub fn image_server(&self, id: ApplicationId, service: &ServiceName) -> Option<&Application> {
        let kind = self.kind_by_name(self.applications.get(&id)?, service)?;
        if runs_in_image(kind.as_str()) { self.server_of(id, service) } else { None }
    }

    /// The server and the instance beside which the shell of a service runs. None unless the server runs from an image.
    ///
    /// # Errors
    /// If that server is not running.
    pub fn shell_instance(
        &self,
        id: ApplicationId,
        service: &ServiceName,
    ) -> Result<Option<(ApplicationId, InstanceId)>, Rejection> {
        let Some(server) = self.image_server(id, service) else {
            return Ok(None);
        };

        let running = server
            .versions
            .values()
            .flat_map(|version| self.instances_of(version))
            .find(|instance| instance.seen.state == InstanceState::Running);
        let reason = match (self.server_state(id, service), running) {
            (ServerState::Waiting(reason) | ServerState::Failed(reason), _) => reason,
            (_, Some(instance)) => return Ok(Some((server.id, instance.id))),
            (_, None) => "its server is not running".to_owned(),
        };

        let reason = format!("the shell of `{service}` is unavailable: {reason}");
        Err(RejectionCode::VersionState.with(reason))
    }

    /// True while an application, or one of its servers, starts again after a restore.
    pub(crate) fn is_resuming(&self, application: &Application) -> bool {
        let mut servers = application.servers.values().filter_map(|id| self.applications.get(id));
        application.is_resuming || servers.any(|server| server.is_resuming)
    }
}

impl Transition<'_> {
    /// The managed server of a service for a change, if it runs from an image.
    pub(crate) fn image_server(&mut self, id: ApplicationId, service: &ServiceName) -> Option<&mut Application> {
        let server = self.state.image_server(id, service)?.id;
        self.application(server)
    }
}

/// Changes the version of a server so that it runs an image. The version's build pulls the image.
pub(super) fn use_image(spec: &mut VersionSpec, image: &ImageSpec) -> Result<(), NameError> {
    spec.prepare = Some(PrepareSpec::default());
    for instance_type in &mut spec.instance_types {
        instance_type.runtime.version = Capability::Images.version().to_owned();
        instance_type.runtime.program = Program::Image(Box::new(image.clone()));
    }
    for directory in &mut spec.services {
        directory.name = ServiceName::parse(VOLUMES)?;
    }
    Ok(())
}
