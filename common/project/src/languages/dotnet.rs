//! .NET: publishes an ASP.NET Core project into `published`.

use common::launch::quoted;
use common::pattern::{capture, pattern};

use crate::draft::{Draft, Program};
use crate::languages::version::{declared, toolchain};
use crate::source::Source;

/// The file with the version of the SDK.
const GLOBAL_JSON: &str = "global.json";

/// The file of the first web project, and the name of its assembly.
fn detect<'a>(source: &Source<'a>) -> Option<(&'a str, String)> {
    source.paths.iter().find_map(|path| {
        let name = [".csproj", ".fsproj"].iter().find_map(|ending| path.rsplit('/').next()?.strip_suffix(ending))?;
        let text = source.text(path).filter(|text| text.contains("Microsoft.NET.Sdk.Web"))?;
        let assembly = text.split_once("<AssemblyName>").and_then(|(_, rest)| rest.split('<').next());
        Some((path.as_str(), assembly.unwrap_or(name).to_owned()))
    })
}

/// Adds a web project of .NET; returns false for other projects.
pub(crate) fn add(source: &Source<'_>, draft: &mut Draft) -> bool {
    let Some((file, assembly)) = detect(source) else {
        return false;
    };

    add_sdk(source, draft, file);
    draft.set("DOTNET_CLI_TELEMETRY_OPTOUT", "1");
    let options = "--configuration Release --output published --disable-build-servers";
    let publish = format!("dotnet publish {} {options}", quoted(file));
    let cache = "NUGET_PACKAGES=$XDG_CACHE_HOME/nuget";
    draft.prepare(format!("{cache} {publish}"), file);

    // The application looks for its settings and static files in the working directory.
    let run = format!("cd published && exec dotnet {} --urls http://0.0.0.0:$PORT", quoted(&format!("{assembly}.dll")));
    draft.serve(Program::Shell(run), file);
    true
}

/// Adds the SDK that `global.json` names, or else the one for the project's framework.
fn add_sdk(source: &Source<'_>, draft: &mut Draft, project: &str) {
    let find = |file, pattern| Some((capture(pattern, &source.text(file)?)?.to_owned(), file));
    let pinned = find(GLOBAL_JSON, pattern!(r#"(?s)"sdk".*?"version" *: *"([\d.]+)"#));
    let has_pin = pinned.is_some();
    let framework = pattern!(r"<TargetFrameworks?>\s*net(?:coreapp)?(\d+)\.");
    let declared = pinned.or_else(|| declared::first(source, "dotnet", &[])).or_else(|| find(project, framework));

    if !toolchain::add(source, draft, "dotnet", declared, project) {
        draft.require("dotnet", "the .NET SDK", project);
    } else if has_pin {
        // Otherwise the SDK refuses the nearest release.
        draft.arrange(
            r#"sed -i -E "s/(\"version\" *: *\")[^\"]+/\1$(cd / && dotnet --version)/" global.json"#,
            GLOBAL_JSON,
        );
    }
}
