//! .NET: publishes an ASP.NET Core project into `published`.

use common::launch::quoted;

use super::Source;
use super::draft::{Draft, Program};

/// Adds a web project of .NET; returns false for other projects.
pub(super) fn add(source: &Source<'_>, draft: &mut Draft) -> bool {
    let found = source.paths.iter().find_map(|path| {
        let name = [".csproj", ".fsproj"]
            .iter()
            .find_map(|ending| path.rsplit('/').next()?.strip_suffix(ending))?;
        let text = source
            .text(path)
            .filter(|text| text.contains("Microsoft.NET.Sdk.Web"))?;
        let assembly = text
            .split_once("<AssemblyName>")
            .and_then(|(_, rest)| rest.split('<').next());
        Some((path, assembly.unwrap_or(name).to_owned()))
    });
    let Some((file, assembly)) = found else {
        return false;
    };
    draft.require("dotnet", "the .NET SDK", file);
    draft.set("DOTNET_CLI_TELEMETRY_OPTOUT", "1");
    let options = "--configuration Release --output published --disable-build-servers";
    draft.prepare(
        format!(
            "NUGET_PACKAGES=$XDG_CACHE_HOME/nuget dotnet publish {} {options}",
            quoted(file)
        ),
        file,
    );
    // It looks for its settings and static files in the working directory.
    let run = format!(
        "cd published && exec dotnet {} --urls http://0.0.0.0:$PORT",
        quoted(&format!("{assembly}.dll"))
    );
    draft.serve(Program::Shell(run), file);
    true
}
