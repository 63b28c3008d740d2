//! The versions that a project declares in files: the files of one tool, and the files of `asdf`, `mise` and SDKMAN.

use common::pattern::{capture, pattern};
use common::suggestions::VERSIONS;

use common::toolchain::{ANY, range};

use crate::formats::document::Declaration;
use crate::formats::toml::toml_text;
use crate::source::Source;

/// A version or a range as it is written, and the file that has it.
pub(crate) type Declared<'a> = (String, &'a str);

/// The file with the exact versions that `mise` has installed.
const MISE_LOCK: &str = "mise.lock";
/// Files with a line for each tool.
const SHARED_FILES: [&str; 6] =
    [".tool-versions", "mise.toml", ".mise.toml", ".config/mise.toml", "mise/config.toml", ".sdkmanrc"];
/// Other names of tools in the [`SHARED_FILES`].
const ALIASES: [(&str, &str); 4] =
    [("node", "nodejs"), ("go", "golang"), ("dotnet", "dotnet-core"), ("hugo", "hugo-extended")];
/// The names of Node.js's long-term releases, as in `lts/iron`.
const CODE_NAMES: [(&str, &str); 6] =
    [("fermium", "14"), ("gallium", "16"), ("hydrogen", "18"), ("iron", "20"), ("jod", "22"), ("krypton", "24")];

/// The versions in files that contain nothing else.
pub(super) fn in_own_files<'a>(source: &Source<'_>, files: &[&'a str]) -> Vec<Declared<'a>> {
    files
        .iter()
        .filter_map(|file| {
            let text = source.text(file)?;
            let requested = text.lines().map(str::trim).find(|line| !line.is_empty() && !line.starts_with('#'))?;
            Some((requested.to_owned(), *file))
        })
        .collect()
}

/// The versions of a tool in the files that all tools share.
pub(super) fn in_shared_files(source: &Source<'_>, tool: &str) -> Vec<Declared<'static>> {
    let alias = ALIASES.iter().find(|(name, _)| *name == tool).map(|(_, alias)| *alias);
    let lock = if source.toolchains.is_some() { source.text(MISE_LOCK) } else { None };
    let locked = lock.and_then(|text| Some((toml_text(&text, &["tools", tool, "version"])?, MISE_LOCK)));

    let listed = SHARED_FILES.into_iter().filter_map(|file| {
        let text = (source.read)(file)?;
        let in_table = |name| toml_text(&text, &["tools", name, "version"]);
        if let Some(version) = in_table(tool).or_else(|| in_table(alias?)) {
            return Some((version, file));
        }
        let (_, version) =
            text.lines().filter_map(name_and_version).find(|(name, _)| *name == tool || Some(*name) == alias)?;
        Some((version.to_owned(), file))
    });

    locked.into_iter().chain(listed).collect()
}

/// The first version that a variable, a tool's own files or the shared files declare.
pub(crate) fn first<'a>(source: &Source<'_>, tool: &str, files: &[&'a str]) -> Option<Declared<'a>> {
    in_variables(source, tool)
        .into_iter()
        .chain(in_own_files(source, files))
        .chain(in_shared_files(source, tool))
        .next()
}

/// `nodejs 20.1.0` of `asdf`; `node = "20"`, `node = ["20", "18"]` or `node = { version = "20" }` of `mise`.
fn name_and_version(line: &str) -> Option<(&str, &str)> {
    let line = line.split('#').next().unwrap_or_default();
    let mut words = line
        .split(|character: char| character.is_whitespace() || "=[]{},\"'".contains(character))
        .filter(|word| !["", "version"].contains(word));
    words.next().zip(words.next())
}

/// The request for a declared version, without the names of vendors and builds. None if it names no release.
pub(crate) fn normalize(declared: &str) -> Option<String> {
    let text = declared.trim().to_ascii_lowercase().replace(['"', '\''], " ");
    if super::is_any(&text) && !text.starts_with('>') {
        return Some(ANY.to_owned());
    }
    if let Some((_, series)) = CODE_NAMES.iter().find(|(name, _)| text.strip_prefix("lts/") == Some(name)) {
        return Some((*series).to_owned());
    }

    // A Gemfile may continue with options, such as `patchlevel: "20"`.
    let text = pattern!(r",?\s*(#|:?[a-z_]+:|:[a-z]).*").replace(&text, "");
    let text = text.split_whitespace().collect::<Vec<_>>().join(" ");
    let is_range = text.contains(['<', '>', '^', '~', '|', '=', '*', ' ']);
    let request = match capture(pattern!(r"^(?:[a-z]+(?:64-|-)?)*(\d+(?:\.\d+)*)"), &text) {
        Some(version) if !is_range && !text.starts_with("nightly") => version,
        Some(_) | None => &text,
    };
    range::is_valid(request).then(|| request.to_owned())
}

/// The version that the application's setting has for a tool.
pub(super) fn in_setting(source: &Source<'_>, tool: &str) -> Option<Declared<'static>> {
    let setting = source.existing.variables.get(VERSIONS)?.to_lowercase();
    let (_, version) = setting
        .split(',')
        .filter_map(|entry| entry.trim().split_once([' ', '@', '=']))
        .find(|(name, _)| name.trim_end_matches("js").trim_end_matches('.') == tool)?;
    Some((version.trim().to_owned(), VERSIONS))
}

/// The version in a variable such as `NODE_VERSION`: from `render.yaml`, or else from `nixpacks.toml`.
pub(super) fn in_variables(source: &Source<'_>, tool: &str) -> Option<Declared<'static>> {
    let name = format!("{}_VERSION", tool.to_uppercase());
    let nixpacks_path = format!("variables.NIXPACKS_{}", name.replace("JAVA", "JDK"));
    ["render.yaml", "nixpacks.toml"].into_iter().find_map(|file| {
        let root = Declaration::open(source, file).ok()?;
        let paths = ["services", "projects.environments.services", "envVarGroups"];
        let mut owners = paths.map(|path| root.all(path)).concat();
        owners.retain(|owner| matches!(owner.text("rootDir"), None | Some("." | "./" | "")));
        owners.sort_by_key(|owner| owner.text("type") != Some("web"));

        let variable =
            owners.iter().flat_map(|owner| owner.all("envVars")).find(|variable| variable.text("key") == Some(&name));
        let version = variable.map_or_else(|| root.text(&nixpacks_path), |variable| variable.text("value"))?;
        Some((version.to_owned(), file))
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn spellings_of_versions_become_requests() {
        for (declared, expected) in [
            ("python-3.11.4", Some("3.11.4")),
            ("V20.1.0", Some("20.1.0")),
            ("20.x", Some("20")),
            ("lts/Iron", Some("20")),
            ("lts/*", Some("latest")),
            ("stable", Some("latest")),
            ("temurin-17.0.1+12", Some("17.0.1")),
            ("temurin64-21.0.1", Some("21.0.1")),
            ("21.0.2-tem", Some("21.0.2")),
            ("1.18.4-otp-27", Some("1.18.4")),
            ("3.1.2p20", Some("3.1.2")),
            (r#"3.3.5", patchlevel: "20"#, Some("3.3.5")),
            (r#">= 3.2", "< 4"#, Some(">= 3.2 , < 4")),
            ("^20.19 || >=22.12", Some("^20.19 || >=22.12")),
            ("nightly-2026-01-01", None),
            ("$(reboot) 1", None),
        ] {
            assert_eq!(normalize(declared).as_deref(), expected, "{declared}");
        }
    }
}
