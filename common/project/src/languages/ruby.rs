//! Ruby: Bundler's gems, and Rack or Rails.

use common::manifest::runtime;
use common::pattern::{capture, pattern};

use crate::draft::{Draft, Program};
use crate::evidence::dependencies::Dependencies;
use crate::evidence::frameworks;
use crate::languages::version::VersionSource;
use crate::languages::{build_caches, node};
use crate::source::Source;

const GEMFILE: &str = "Gemfile";
const LOCK_FILE: &str = "Gemfile.lock";
const VERSION_SOURCE: VersionSource = VersionSource { plugin: runtime::RUBY, files: &[".ruby-version"], numbers: 2 };

/// Files that may be a Sinatra program, which has its own server.
const SINATRA_PROGRAMS: [&str; 4] = ["app.rb", "main.rb", "server.rb", "web.rb"];
const ENV: [(&str, &str); 6] = [
    ("RACK_ENV", "production"),
    ("RAILS_ENV", "production"),
    ("RAILS_LOG_TO_STDOUT", "1"),
    ("RAILS_SERVE_STATIC_FILES", "1"),
    ("BUNDLE_PATH", "vendor/bundle"),
    ("BUNDLE_WITHOUT", "development:test"),
];

/// Removes the version from the build's copy of the Gemfile and its lock. Bundler would refuse the nearest release.
const ACCEPT_ANY_PATCH: &str =
    r"sed -i -E '/^\s*ruby(\(| +[^ =])/d; /^RUBY VERSION/,+2d' $(ls Gemfile Gemfile.lock 2> /dev/null || true)";

/// The facts about a Ruby project.
struct Facts {
    /// The Gemfile, or the program of a project without gems.
    file: &'static str,
    is_locked: bool,
    has_rails_assets: bool,
    server: Option<RubyServer>,
}

/// The server of a Ruby project.
struct RubyServer {
    command: String,
    /// The file that it comes from.
    reason: String,
}

fn detect(source: &Source<'_>) -> Option<Facts> {
    let program = SINATRA_PROGRAMS.into_iter().find(|file| {
        let text = source.text(file).unwrap_or_default();
        text.lines().map(str::trim).any(|line| line.replace('"', "'").starts_with("require 'sinatra"))
    });
    let file = if source.text(GEMFILE).is_some() { GEMFILE } else { program? };

    let used = frameworks::find(source, runtime::RUBY, &Dependencies::default());
    let sinatra = program.map(|file| (format!("ruby {file} -o 0.0.0.0 -p $PORT"), file));
    let server = frameworks::server(&used).or(sinatra);

    Some(Facts {
        file,
        is_locked: source.has(LOCK_FILE),
        has_rails_assets: source.has("bin/rails") && source.has_below("app/assets/"),
        server: server.map(|(command, file)| RubyServer { command, reason: file.to_owned() }),
    })
}

/// The version in the Gemfile, or else the version that wrote the lock file.
fn requested_version(source: &Source<'_>) -> Option<(String, &'static str)> {
    for line in source.text(GEMFILE).unwrap_or_default().lines() {
        // `ruby file: ".ruby-version"` refers to that file.
        if let Some(version) = line.trim().strip_prefix("ruby ")
            && version.bytes().any(|byte| byte.is_ascii_digit())
        {
            return Some((version.trim().trim_matches(['"', '\'']).to_owned(), GEMFILE));
        }
    }

    // The lock file counts only if there are toolchains.
    source.toolchains?;
    let text = source.text(LOCK_FILE)?;
    let series = capture(pattern!(r"RUBY VERSION\s+ruby (\d+\.\d+)"), &text)?;
    Some((series.to_owned(), LOCK_FILE))
}

/// The command that installs the gems, unless an earlier build has installed the same.
fn install_command(source: &Source<'_>, facts: &Facts) -> &'static str {
    let gemfile = source.text(GEMFILE).unwrap_or_default();
    let reads_other_files = pattern!(r"\b(gemspec|path|eval|eval_gemfile|require_relative|File|Dir|ENV)\b");

    if facts.is_locked {
        "cached vendor/bundle Gemfile.lock Gemfile -- bundle install"
    } else if !reads_other_files.is_match(&gemfile) {
        "cached vendor/bundle Gemfile.lock Gemfile --daily -- bundle install"
    } else {
        "bundle install"
    }
}

/// Adds a Ruby project; returns false for other projects.
pub(crate) fn add(source: &Source<'_>, draft: &mut Draft) -> bool {
    let Some(facts) = detect(source) else {
        return false;
    };

    draft.language = Some(VERSION_SOURCE.language(source, draft, requested_version(source), facts.file));
    for (name, value) in ENV {
        draft.set(name, value);
    }

    let has_gems = facts.file == GEMFILE;
    if has_gems {
        if draft.tools.contains_key("ruby") {
            draft.arrange(ACCEPT_ANY_PATCH, GEMFILE);
        }
        draft.prepare(install_command(source, &facts), GEMFILE);
        node::add_assets(source, draft);
    }
    if facts.has_rails_assets {
        node::add_imported_packages(source, draft);

        let command = "SECRET_KEY_BASE_DUMMY=1 bundle exec rails assets:precompile";
        let cache = build_caches::of_rails(source);
        build_caches::around(source, draft, cache.as_slice(), |draft| draft.prepare(command, "app/assets"));
    }

    if draft.needs_server()
        && let Some(RubyServer { command, reason }) = facts.server
    {
        let bundle = if has_gems { "bundle exec " } else { "" };
        draft.serve(Program::Shell(format!("{bundle}{command}")), &reason);
    }
    true
}
