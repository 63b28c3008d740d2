//! Ruby: Bundler's gems, and Rack or Rails.

use common::manifest::runtime;

use crate::Source;
use crate::languages::dependencies::Dependencies;
use crate::languages::version::VersionSource;
use crate::languages::{frameworks, node};
use crate::pattern::{capture, pattern};
use crate::plan::draft::{Draft, Program};

const FILE: &str = "Gemfile";
const LOCK: &str = "Gemfile.lock";
const VERSION: VersionSource = VersionSource {
    plugin: runtime::RUBY,
    files: &[".ruby-version"],
    numbers: 2,
};

/// Files that may be a Sinatra program, which has its own server.
const PROGRAMS: [&str; 4] = ["app.rb", "main.rb", "server.rb", "web.rb"];
const ENV: [(&str, &str); 6] = [
    ("RACK_ENV", "production"),
    ("RAILS_ENV", "production"),
    ("RAILS_LOG_TO_STDOUT", "1"),
    ("RAILS_SERVE_STATIC_FILES", "1"),
    ("BUNDLE_PATH", "vendor/bundle"),
    ("BUNDLE_WITHOUT", "development:test"),
];

/// Removes the version from the build's copy of the Gemfile and its lock. Bundler would refuse the nearest release.
const ACCEPT_ANY_PATCH: &str = r"sed -i -E '/^\s*ruby(\(| +[^ =])/d; /^RUBY VERSION/,+2d' $(ls Gemfile Gemfile.lock 2> /dev/null || true)";

/// The version that wrote the lock file.
fn locked_version(source: &Source<'_>) -> Option<(String, &'static str)> {
    let text = source.text(LOCK)?;
    let series = capture(pattern!(r"RUBY VERSION\s+ruby (\d+\.\d+)"), &text)?;
    Some((series.to_owned(), LOCK))
}

/// Adds a Ruby project; returns false for other projects.
pub(crate) fn add(source: &Source<'_>, draft: &mut Draft) -> bool {
    let gems = source.text(FILE);
    let program = PROGRAMS.iter().find(|file| {
        let text = source.text(file).unwrap_or_default();
        text.lines().any(|line| {
            line.trim().starts_with("require 'sinatra")
                || line.trim().starts_with("require \"sinatra")
        })
    });
    let Some(reason) = gems.as_ref().map(|_| FILE).or_else(|| program.copied()) else {
        return false;
    };
    let requested = gems.as_ref().and_then(|gems| {
        let mut lines = gems.lines();
        lines.find_map(|line| {
            let version = line.trim().strip_prefix("ruby ")?.trim();
            // `ruby file: ".ruby-version"` refers to that file.
            let is_version = version.contains(|one: char| one.is_ascii_digit());
            is_version.then(|| (version.trim_matches(['"', '\'']).to_owned(), FILE))
        })
    });
    let requested = requested.or_else(|| source.toolchains.and_then(|_| locked_version(source)));
    draft.language = Some(VERSION.language(source, draft, requested, reason));
    if gems.is_some() && draft.tools.contains_key("ruby") {
        draft.arrange(ACCEPT_ANY_PATCH, FILE);
    }
    for (name, value) in ENV {
        draft.set(name, value);
    }
    let is_rails = source.has("bin/rails");
    let bundle = if gems.is_some() { "bundle exec " } else { "" };
    if gems.is_some() {
        let install = match source.has(LOCK) {
            true => "cached vendor/bundle Gemfile.lock Gemfile -- bundle install",
            false => "bundle install",
        };
        draft.prepare(install, FILE);
        node::add_assets(source, draft);
    }
    if is_rails
        && source
            .paths
            .iter()
            .any(|path| path.starts_with("app/assets/"))
    {
        let command = "SECRET_KEY_BASE_DUMMY=1 bundle exec rails assets:precompile";
        draft.prepare(command, "app/assets");
    }
    if draft.has_no_processes() {
        let used = frameworks::find(source, runtime::RUBY, &Dependencies::default());
        let (command, reason) = if let Some(server) = frameworks::server(&used) {
            server
        } else if let Some(program) = program {
            (format!("ruby {program} -o 0.0.0.0 -p $PORT"), *program)
        } else {
            return true;
        };
        draft.serve(Program::Shell(format!("{bundle}{command}")), reason);
    }
    true
}
