//! The [toolchains](crate::toolchain) of a release and of its runtimes.

use crate::application::{PrepareSpec, Program, RuntimeSpec, ShellScript, VersionSpec};
use crate::id::PluginName;
use crate::manifest::runtime::{SHELL, STATIC};
use crate::toolchain::{Tool, ToolSpec, Toolchain};

impl RuntimeSpec {
    /// True if a toolchain provides its language or server, so that nodes do not need it installed.
    pub fn has_own_language(&self) -> bool {
        self.tools
            .iter()
            .filter_map(|spec| Tool::find(&spec.name))
            .any(|tool| tool.runtime == Some(self.plugin.as_str()))
    }

    /// The toolchains in its sandboxes.
    pub fn toolchains(&self) -> impl Iterator<Item = &Toolchain> {
        self.tools.iter().filter(|spec| !spec.is_left_out).filter_map(|spec| spec.toolchain.as_ref())
    }

    /// Leaves out the compilers that neither the launch command nor a startup script calls, so that the nodes of the
    /// instances do not need them.
    pub fn leave_out_compilers(&mut self, startup: &[ShellScript]) {
        let launch = match &self.program {
            Program::Command { launch_command } => Some(launch_command),
            Program::Static { .. } | Program::Environment | Program::Image(_) | Program::Unsupported => None,
        };
        let commands = startup.iter().flat_map(|script| &script.commands).chain(launch);
        let words: Vec<&str> = commands.flat_map(|command| command.split([' ', '\'', '"', ';', '(', '\n'])).collect();

        for spec in &mut self.tools {
            spec.is_left_out =
                Tool::find(&spec.name).is_some_and(|tool| tool.is_for_builds && !words.contains(&tool.program));
        }
    }

    /// Applies the choices of a build. A choice without a toolchain stands for the node's own program.
    pub fn pin_tools(&mut self, choices: &[ToolSpec]) {
        self.tools.retain_mut(|spec| {
            if spec.toolchain.is_some() {
                return true;
            }
            let Some(choice) = choices.iter().find(|choice| choice.is_same_request(spec)) else {
                return true;
            };

            spec.toolchain.clone_from(&choice.toolchain);
            spec.toolchain.is_some()
        });
    }
}

impl VersionSpec {
    /// The runtimes of the version's build and of its types.
    pub fn runtimes(&self) -> impl Iterator<Item = &RuntimeSpec> {
        let build = self.prepare.iter().flat_map(|prepare| &prepare.runtime);
        build.chain(self.instance_types.iter().map(|spec| &spec.runtime))
    }

    /// Like [`Self::runtimes`], with mutable references.
    pub fn runtimes_mut(&mut self) -> impl Iterator<Item = &mut RuntimeSpec> {
        let build = self.prepare.iter_mut().flat_map(|prepare| &mut prepare.runtime);
        build.chain(self.instance_types.iter_mut().map(|spec| &mut spec.runtime))
    }

    /// The tools of all its runtimes, each request once.
    pub fn tools(&self) -> Vec<&ToolSpec> {
        let mut tools: Vec<&ToolSpec> = Vec::new();
        for spec in self.runtimes().flat_map(|runtime| &runtime.tools) {
            if tools.iter().all(|listed| !listed.is_same_request(spec)) {
                tools.push(spec);
            }
        }
        tools
    }

    /// The toolchains that have been chosen. A toolchain may appear more than once.
    pub fn toolchains(&self) -> impl Iterator<Item = &Toolchain> {
        self.runtimes().flat_map(|runtime| &runtime.tools).filter_map(|spec| spec.toolchain.as_ref())
    }

    /// Gives these tools to the build and to all types with a program. Images bring their own tools.
    pub fn set_tools(&mut self, tools: &[ToolSpec]) {
        let build = self.prepare.get_or_insert_with(PrepareSpec::default);
        build.runtime = build.runtime.take().or_else(shell);

        for runtime in self.runtimes_mut() {
            if runtime.image().is_none() && runtime.plugin.as_str() != STATIC {
                tools.clone_into(&mut runtime.tools);
            }
        }
    }
}

/// The runtime of a build that names none.
fn shell() -> Option<RuntimeSpec> {
    Some(RuntimeSpec {
        plugin: PluginName::parse(SHELL).ok()?,
        version: "1".to_owned(),
        program: Program::Environment,
        tools: Vec::new(),
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::manifest::{runtime, service};
    use crate::toolchain::ANY;
    use crate::toolchain::tools::TOOLS;

    #[test]
    fn tools_provide_runtimes_that_exist() {
        let runtimes: Vec<&str> = runtime::names().chain(service::servers().map(|server| server.runtime)).collect();

        assert!(TOOLS.iter().filter_map(|tool| tool.runtime).all(|name| runtimes.contains(&name)));
        assert_eq!(ANY, runtime::LATEST);
    }

    #[test]
    fn instance_gets_a_compiler_only_if_it_calls_it() {
        let is_left_out = |command: &str| {
            let mut runtime = RuntimeSpec {
                program: Program::Command { launch_command: command.to_owned() },
                tools: vec![ToolSpec::new("go", ANY), ToolSpec::new("node", ANY)],
                ..shell().unwrap()
            };
            runtime.leave_out_compilers(&[]);
            runtime.tools.iter().map(|spec| spec.is_left_out).collect::<Vec<_>>()
        };

        assert_eq!(is_left_out("bin/cargo-tracker"), [true, false]);
        assert_eq!(is_left_out("bash -c 'go run .'"), [false, false]);
    }
}
