//! The tools of releases as the API shows them.

use common::manifest::runtime::SHELL;
use common::toolchain::{Tool, ToolView, range};

use crate::records::applications::{Application, Version};
use crate::state::State;

impl State {
    /// The toolchains of a release, and for the current one also the nodes' programs. The caller adds what depends on
    /// the time and on reports.
    pub(crate) fn tool_views(&self, application: &Application, version: &Version) -> Vec<ToolView> {
        let view = |name: &str, wanted: &str, version: String, is_installed| ToolView {
            name: name.to_owned(),
            wanted: wanted.to_owned(),
            version,
            is_installed,
            has_ended: false,
            newer: None,
        };
        let tools = version.spec.tools().into_iter();
        let fetched = tools.filter_map(|tool| {
            Some(view(
                &tool.name,
                &tool.wanted,
                tool.toolchain.as_ref()?.version.clone(),
                false,
            ))
        });
        let mut views: Vec<ToolView> = fetched.collect();
        if application.serves.is_some() {
            let live = application.live_toolchain();
            views.retain(|view| live.is_some_and(|live| live.version == view.version));
        } else if application.current == Some(version.number) {
            for runtime in version
                .spec
                .runtimes()
                .filter(|runtime| !runtime.has_own_language())
            {
                let installed =
                    Tool::of_runtime(runtime.plugin.as_str()).zip(self.installed_version(runtime));
                let installed = installed.map(|(tool, found)| {
                    view(tool.name, &runtime.version, range::dotted(&found), true)
                });
                views.extend(installed.filter(|view| !views.contains(view)));
            }
        }
        views
    }

    /// True if an application has been built or run with the nodes' programs alone, and so keeps using them.
    pub(crate) fn uses_installed_tools(&self, application: &Application) -> bool {
        self.tool_baseline(application).is_some_and(|version| {
            let has_commands = version
                .spec
                .prepare
                .iter()
                .any(|prepare| !prepare.scripts.is_empty());
            let mut plugins = version
                .spec
                .runtimes()
                .map(|runtime| runtime.plugin.as_str());
            let has_program =
                plugins.any(|plugin| plugin == SHELL || Tool::of_runtime(plugin).is_some());
            version.spec.tools().is_empty() && (has_commands || has_program)
        })
    }
}
