//! Frameworks, and the tools and libraries that come with them, as data. `table` has an entry for each.
//!
//! All entries whose signs a project shows apply. Of those that say what runs, or how to migrate, the first counts.

mod table;

use common::manifest::runtime;
use common::pattern::compile;

use crate::evidence::dependencies::Dependencies;
use crate::source::Source;

pub(crate) use table::ASGI;

/// The application's public URL.
pub(crate) const URL: &str = "${{app.url}}";
/// The characters of a generated secret. They are hexadecimal, so that is 256 bits.
pub(crate) const SECRET_LENGTH: usize = 64;

/// A framework, or a tool.
#[derive(Debug)]
pub(crate) struct Framework {
    pub(crate) name: &'static str,
    /// The signs that identify the framework. A project must show all of them.
    signs: &'static [Sign],
    /// The framework's output for production, unless the project has its own command.
    pub(crate) output: Option<Output>,
    /// The beginnings of commands that run it for development.
    development: &'static [&'static str],
    /// The beginning of a script `start` that its server replaces.
    pub(crate) replaces: Option<&'static str>,
    /// A command that comes before the project's build.
    pub(crate) setup: Option<&'static str>,
    /// A command that comes after the project's build.
    pub(crate) finish: Option<&'static str>,
    /// The variables that the framework reads itself, such as those for hosts and proxies.
    pub(crate) variables: &'static [(&'static str, &'static str)],
    /// The secrets that it reads itself, and their lengths.
    pub(crate) secrets: &'static [(&'static str, usize)],
    /// The directories in which it stores files.
    pub(crate) keep: &'static [&'static str],
    pub(crate) migration: Option<Migration>,
}

/// Something that identifies a framework.
#[derive(Debug)]
enum Sign {
    /// One of these packages, with `|` between them.
    Package(&'static str),
    /// A file whose path matches.
    Path(&'static str),
    /// Exactly one file whose path matches.
    OnlyPath(&'static str),
    /// No file whose path matches.
    NoPath(&'static str),
    /// A file whose path and text match.
    Text(&'static str, &'static str),
    /// No file whose path and text match.
    NoText(&'static str, &'static str),
}

/// The result of a build.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Output {
    /// A server with this command, in which `{file}` is the file that identified it.
    Server(&'static str),
    /// A single page in the first directory. The second has the files whose names change with their content.
    SinglePage(&'static str, &'static str),
    /// A page for each path: the directories as in `SinglePage`, and the build command if no script has it.
    Pages(&'static str, &'static str, &'static str),
}

/// The way in which a database gets its tables.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Migration {
    /// The command, in which `{file}` is the file that identified it, and `{directory}` is that file's directory.
    pub(crate) command: &'static str,
    /// A pattern for the project's own commands that do the same.
    pub(crate) equivalent_pattern: &'static str,
    /// True if the command creates the tables straight from the models. Migrations would then fail on these tables.
    pub(crate) skips_migrations: bool,
}

/// A framework of a project.
#[derive(Debug)]
pub(crate) struct UsedFramework {
    pub(crate) framework: &'static Framework,
    /// The first file that a sign has matched, or else the file that lists its package.
    pub(crate) file: String,
}

impl UsedFramework {
    /// Fills in a command of its entry.
    pub(crate) fn command(&self, template: &str) -> String {
        let directory = self.file.rsplit_once('/').map_or(".", |(directory, _)| directory);
        template
            .replace("{file}", &common::launch::quoted(&self.file))
            .replace("{directory}", &common::launch::quoted(directory))
    }
}

/// The frameworks of a project in a language.
pub(crate) fn find(source: &Source<'_>, plugin: &str, packages: &Dependencies) -> Vec<UsedFramework> {
    let table = match plugin {
        runtime::NODE => table::NODE,
        runtime::PYTHON => table::PYTHON,
        runtime::RUBY => table::RUBY,
        runtime::PHP => table::PHP,
        _ => &[],
    };

    let path_with = |path: &str, text: Option<&str>| {
        let path = compile(path);
        let text = text.map(compile);
        let has_text =
            |file: &&String| text.as_ref().is_none_or(|text| text.is_match(&source.text(file).unwrap_or_default()));
        source.find(|file| path.is_match(file)).filter(has_text).min_by_key(|file| file.matches('/').count())
    };

    let used = table.iter().filter_map(|framework| {
        let mut package_file = None;
        let mut matched_file = None;
        for sign in framework.signs {
            match sign {
                Sign::Package(names) => package_file = Some(&packages.get(names)?.file),
                Sign::Path(path) => matched_file = matched_file.or(Some(path_with(path, None)?)),
                Sign::OnlyPath(path) => matched_file = matched_file.or(Some(only_path(source, path)?)),
                Sign::Text(path, text) => matched_file = matched_file.or(Some(path_with(path, Some(text))?)),
                Sign::NoPath(path) if path_with(path, None).is_some() => return None,
                Sign::NoText(path, text) if path_with(path, Some(text)).is_some() => return None,
                Sign::NoPath(_) | Sign::NoText(..) => {}
            }
        }
        let file = matched_file.or(package_file)?.clone();
        Some(UsedFramework { framework, file })
    });
    used.collect()
}

/// The file whose path matches, unless there are several.
fn only_path<'a>(source: &Source<'a>, path: &str) -> Option<&'a String> {
    let path = compile(path);
    let mut files = source.paths.iter().filter(|file| path.is_match(file));
    let first = files.next()?;
    files.next().is_none().then_some(first)
}

/// The command and the file of the first framework that has a server.
pub(crate) fn server(used: &[UsedFramework]) -> Option<(String, &str)> {
    // An entry for a framework's site replaces the entry for its server.
    let has_site = |name| {
        used.iter().any(|used| {
            used.framework.name == name
                && matches!(used.framework.output, Some(Output::Pages(..)))
                && used.framework.replaces.is_some()
        })
    };

    used.iter().find_map(|used| match used.framework.output? {
        Output::Server(_) if has_site(used.framework.name) => None,
        Output::Server(command) => Some((used.command(command), used.file.as_str())),
        Output::SinglePage(..) | Output::Pages(..) => None,
    })
}

/// True for a command that is only for development.
pub(crate) fn is_for_development(command: &str) -> bool {
    let command = command.trim_start().trim_start_matches("npx ");
    let tools = table::NODE.iter().flat_map(|entry| entry.development);
    // `vite-node` is not `vite`.
    tools
        .chain(&["hugo"])
        .filter_map(|tool| command.strip_prefix(tool))
        .any(|rest| rest.is_empty() || rest.starts_with(' '))
}
