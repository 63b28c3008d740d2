//! Starts a one-off command beside a running instance, in its sandbox.

use common::assignment::AssignedInstance;
use common::id::InstanceId;
use common::instance::{Failure, FailureCode};

use super::{OneOff, Shared};
use crate::failure::failure;
use crate::machine::directories::WorkDirectory;
use crate::process::environment;
use crate::process::shim::{ProcessRecord, Specification, StoredSpecification};
use crate::records;
use crate::sandbox::Sandbox;

impl Shared {
    /// Starts the command beside the running `instance`. `assigned` describes that instance, but has the command's ID.
    pub(crate) async fn start_in_instance(
        &self,
        instance: InstanceId,
        assigned: &AssignedInstance,
        one_off: OneOff,
    ) -> Result<ProcessRecord, Failure> {
        let work_dir = self.directories.instance(assigned.id);
        let Some(instance_spec) = Specification::for_running_instance(&self.directories.instance(instance)).await
        else {
            return Err(failure(FailureCode::LaunchFailed, format!("instance {instance} is not running")));
        };

        let specification = Specification {
            instance: assigned.id,
            arguments: one_off.command,
            secrets: environment::secrets_of(assigned),
            streams: one_off.streams,
            task_grace: None,
            log_directory: work_dir.log(),
            ..instance_spec
        };
        self.runs.launch(specification, work_dir.run()).await
    }
}

impl Specification {
    /// The specification of a running instance, for another process in its sandbox; none if it is not running.
    pub(crate) async fn for_running_instance(instance: &WorkDirectory) -> Option<Self> {
        let run_directory = instance.run();
        let read = move || {
            let instance_spec = records::read_with(&run_directory, StoredSpecification::read).ok()?.specification;
            let process = records::read_with(&run_directory, ProcessRecord::read)
                .ok()?
                .filter(|record| record.application.is_alive())?;
            let sandbox = instance_spec.sandbox.map(|sandbox| Sandbox { beside: Some(process.application), ..sandbox });
            Some(Self { lease: None, sandbox, ..instance_spec })
        };
        host::spawn_blocking(read).await.ok()?
    }
}
