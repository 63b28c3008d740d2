//! The tools of releases as the API shows them.

use common::manifest::runtime::SHELL;
use common::toolchain::{Tool, ToolView, range};
use pacemaker_core::State;
use pacemaker_core::records::applications::{Application, Version};
use pacemaker_core::toolchains::servers;

use crate::toolchains::{installed_version, tool_baseline};

fn view(name: &str, wanted: &str, version: &str) -> ToolView {
    ToolView { name: name.to_owned(), wanted: wanted.to_owned(), version: version.to_owned(), ..ToolView::default() }
}

/// The toolchains of a release; for a managed server, only the toolchain of its live data.
pub(crate) fn toolchain_views(application: &Application, version: &Version) -> Vec<ToolView> {
    let mut views: Vec<ToolView> = version
        .spec
        .tools()
        .into_iter()
        .filter_map(|tool| {
            let toolchain = tool.toolchain.as_ref()?;
            Some(view(&tool.name, &tool.wanted, &toolchain.version))
        })
        .collect();

    if application.serves.is_some() {
        let live = servers::live_toolchain(application);
        views.retain(|view| live.is_some_and(|live| live.version == view.version));
    }
    views
}

/// The toolchains of a release, and for the current release also the nodes' programs. The caller adds what depends
/// on the time and on reports.
pub(crate) fn tool_views(state: &State, application: &Application, version: &Version) -> Vec<ToolView> {
    let mut views = toolchain_views(application, version);
    if application.serves.is_some() || application.current != Some(version.number) {
        return views;
    }

    for runtime in version.spec.runtimes().filter(|runtime| !runtime.has_own_language()) {
        if let Some(tool) = Tool::of_runtime(runtime.plugin.as_str())
            && let Some(numbers) = installed_version(state, runtime)
        {
            let installed =
                ToolView { is_installed: true, ..view(tool.name, &runtime.version, &range::dotted(&numbers)) };
            if !views.contains(&installed) {
                views.push(installed);
            }
        }
    }

    views
}

/// True if an application has been built or run with the nodes' programs alone, and so keeps using them.
pub(crate) fn uses_installed_tools(state: &State, application: &Application) -> bool {
    tool_baseline(state, application).is_some_and(|version| {
        let has_commands = version.spec.prepare.iter().any(|prepare| !prepare.scripts.is_empty());
        let has_program = version
            .spec
            .runtimes()
            .map(|runtime| runtime.plugin.as_str())
            .any(|plugin| plugin == SHELL || Tool::of_runtime(plugin).is_some());
        version.spec.tools().is_empty() && (has_commands || has_program)
    })
}
