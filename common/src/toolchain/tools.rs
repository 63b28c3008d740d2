//! The tools that the cluster can fetch. Adding one takes an entry in [`TOOLS`].

use jiff::civil::date;
use jiff::tz::TimeZone;

use super::range::{self, Tilde};
use crate::time::Timestamp;

/// PostgreSQL with pgvector.
pub const POSTGRES: &str = "postgres";
/// PostgreSQL with pgvector and PostGIS, whose libraries double its size.
pub const POSTGIS: &str = "postgis";
/// The first PostgreSQL whose toolchain can read all data of a distribution's build. Older versions lack ICU or LZ4.
pub const FIRST_COMPLETE_VERSION: u32 = 17;
/// The variable that tells node-gyp where the headers of Node.js are. npm warns about its older name.
pub const NODE_HEADERS: &str = "npm_package_config_node_gyp_nodedir";
/// The runtime of a managed PostgreSQL.
const POSTGRES_SERVER: &str = "paasmaker.server.postgres";

/// The extensions of PHP that its toolchain has, as Debian names their packages.
const PHP_PACKAGES: &[&str] = &[
    "apcu",
    "bcmath",
    "bz2",
    "curl",
    "gd",
    "gmp",
    "intl",
    "ldap",
    "mbstring",
    "memcached",
    "mongodb",
    "mysql",
    "opcache",
    "pgsql",
    "readline",
    "redis",
    "soap",
    "sqlite3",
    "xml",
    "zip",
];

/// The place that a tool is fetched from.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Origin {
    /// The packages of conda-forge.
    CondaForge,
    /// A package that its makers publish for npm.
    Npm,
    /// The packages of a release of Debian.
    Debian,
}

/// A language, a package manager or a server.
#[derive(Debug)]
pub struct Tool {
    /// The tool's name in manifests and paths.
    pub name: &'static str,
    /// The tool's name for people.
    pub title: &'static str,
    /// The tool's main program.
    pub program: &'static str,
    /// The runtime that it provides.
    pub runtime: Option<&'static str>,
    /// The place that it is fetched from.
    pub origin: Origin,
    /// The tool's packages there.
    pub packages: &'static [&'static str],
    /// The count of numbers that name a series: 2 for `3.11.4`, whose patch releases are compatible.
    pub series_length: usize,
    /// The current long-term series. Without one, the newest version is the default.
    pub default_series: Option<&'static str>,
    /// The long-term series with the year and month in which their support ends, oldest first. Older series, and the
    /// series between two entries, have ended.
    pub support: &'static [SupportedSeries],
    /// The series whose builds at the origin lack security fixes.
    pub unpatched: &'static [&'static str],
    /// The default values of variables. `{}` stands for the directory of the toolchain.
    pub variables: &'static [(&'static str, &'static str)],
    /// True if the programs that the tool builds run without it.
    pub is_for_builds: bool,
}

/// A long-term series of a tool, and the end of its support.
#[derive(Clone, Copy, Debug)]
pub struct SupportedSeries {
    /// The series, such as `3.12`.
    pub series: &'static str,
    /// The year in which its support ends.
    pub end_year: i16,
    /// The last month of its support, from 1 to 12.
    pub end_month: i8,
}

const fn until(series: &'static str, end_year: i16, end_month: i8) -> SupportedSeries {
    SupportedSeries { series, end_year, end_month }
}

const fn conda(name: &'static str, title: &'static str, packages: &'static [&'static str]) -> Tool {
    Tool {
        name,
        title,
        program: name,
        runtime: None,
        origin: Origin::CondaForge,
        packages,
        series_length: 1,
        default_series: None,
        support: &[],
        unpatched: &[],
        variables: &[],
        is_for_builds: false,
    }
}

const fn npm(name: &'static str, title: &'static str, packages: &'static [&'static str]) -> Tool {
    Tool { origin: Origin::Npm, ..conda(name, title, packages) }
}

const POSTGRES_SUPPORT: &[SupportedSeries] = &[
    until("14", 2026, 11),
    until("15", 2027, 11),
    until("16", 2028, 11),
    until("17", 2029, 11),
    until("18", 2030, 11),
];

#[rustfmt::skip]
const fn postgres(name: &'static str, title: &'static str, packages: &'static [&'static str]) -> Tool {
    Tool { program: "postgres", runtime: Some(POSTGRES_SERVER), default_series: Some("18"),
        support: POSTGRES_SUPPORT, ..conda(name, title, packages) }
}

/// The builder of Dockerfiles, which no manifest asks for. Its script in `heart::toolchains` names its packages.
pub static BUILDKIT: Tool = Tool { origin: Origin::Debian, ..conda("buildkit", "BuildKit", &[]) };

/// All tools, in the order in which they are fetched: npm needs Node.js. Later tools come first in the `PATH`.
#[rustfmt::skip]
pub const TOOLS: &[Tool] = &[
    Tool { program: "python3", runtime: Some("paasmaker.runtime.python"), series_length: 2,
        default_series: Some("3.14"),
        support: &[until("3.10", 2026, 10), until("3.11", 2027, 10), until("3.12", 2028, 10),
            until("3.13", 2029, 10), until("3.14", 2030, 10)],
        ..conda("python", "Python", &["python"]) },
    // Packages in many lock files use interfaces that Node.js 25 has removed.
    Tool { runtime: Some("paasmaker.runtime.node"), default_series: Some("24"),
        support: &[until("20", 2026, 4), until("22", 2027, 4), until("24", 2028, 4), until("26", 2029, 4)],
        variables: &[(NODE_HEADERS, "{}")],
        ..conda("node", "Node.js", &["nodejs"]) },
    // Many gems still exclude Ruby 4.
    Tool { runtime: Some("paasmaker.runtime.ruby"), series_length: 2, default_series: Some("3.4"),
        unpatched: &["3.2", "3.3"],
        support: &[until("3.2", 2026, 3), until("3.3", 2027, 3), until("3.4", 2028, 3), until("4.0", 2029, 3)],
        ..conda("ruby", "Ruby", &["ruby"]) },
    // conda-forge's PHP has neither FPM nor the extensions that applications need.
    Tool { runtime: Some("paasmaker.runtime.php"), origin: Origin::Debian, series_length: 2,
        default_series: Some("8.4"),
        support: &[until("8.2", 2026, 12), until("8.3", 2027, 12), until("8.4", 2028, 12)],
        ..conda("php", "PHP", PHP_PACKAGES) },
    // The other build of Go brings its own C compiler. This build can use the node's compiler.
    Tool { runtime: Some("paasmaker.runtime.go"), series_length: 2, is_for_builds: true,
        support: &[until("1.26", 2027, 2)],
        variables: &[("CGO_ENABLED", "1"), ("CC", "gcc"), ("CXX", "g++")],
        ..conda("go", "Go", &["go-nocgo"]) },
    Tool { runtime: Some("paasmaker.runtime.java"), default_series: Some("25"),
        support: &[until("8", 2030, 12), until("11", 2027, 10), until("17", 2027, 10), until("21", 2029, 12),
            until("25", 2031, 9)],
        variables: &[("JAVA_HOME", "{}/lib/jvm")],
        ..conda("java", "Java", &["openjdk"]) },
    Tool { program: "mvn", default_series: Some("3"), is_for_builds: true, ..conda("maven", "Maven", &["maven"]) },
    Tool { is_for_builds: true, ..conda("gradle", "Gradle", &["gradle"]) },
    Tool { program: "cargo", series_length: 2, is_for_builds: true, ..conda("rust", "Rust", &["rust"]) },
    // Every Elixir since 1.17 supports this Erlang.
    Tool { program: "mix", series_length: 2, ..conda("elixir", "Elixir", &["elixir", "erlang 27.*"]) },
    Tool { default_series: Some("10"),
        support: &[until("8", 2026, 11), until("9", 2026, 11), until("10", 2028, 11)],
        variables: &[("DOTNET_ROOT", "{}/lib/dotnet"), ("DOTNET_ROLL_FORWARD", "Major"), ("DOTNET_NOLOGO", "1"),
            ("DOTNET_LTTNG", "0")],
        ..conda("dotnet", ".NET", &["dotnet"]) },
    conda("deno", "Deno", &["deno"]),
    Tool { series_length: 2, is_for_builds: true, ..conda("hugo", "Hugo", &["hugo"]) },
    conda("git", "Git", &["git"]),
    Tool { origin: Origin::Debian, series_length: 2, variables: &[("MEDIAWIKI_HOME", "{}/usr/share/mediawiki")],
        ..conda("mediawiki", "MediaWiki", &["mediawiki", "mediawiki-classes"]) },
    Tool { origin: Origin::Debian, series_length: 2, is_for_builds: true,
        variables: &[("WORDPRESS_HOME", "{}/usr/share/wordpress")],
        ..conda("wordpress", "WordPress", &["wordpress", "wordpress-theme-twentytwentyfive", "libjs-cropper",
            "libjs-lodash", "libjs-underscore", "php-getid3"]) },
    postgres(POSTGRES, "PostgreSQL", &["postgresql", "pgvector"]),
    postgres(POSTGIS, "PostgreSQL with PostGIS", &["postgresql", "pgvector", "postgis"]),
    npm("npm", "npm", &["npm"]),
    // A process must never install packages when it starts, and no one is there to approve the scripts of packages.
    Tool { variables: &[("pnpm_config_verify_deps_before_run", "false"), ("pnpm_config_strict_dep_builds", "false")],
        ..npm("pnpm", "pnpm", &["pnpm"]) },
    // Yarn's own way of finding packages works only for programs that it starts.
    Tool { variables: &[("YARN_NODE_LINKER", "node-modules")], ..npm("yarn", "Yarn", &["yarn", "@yarnpkg/cli-dist"]) },
    npm("bun", "Bun", &["bun"]),
];

impl Tool {
    /// The tool with a name.
    pub fn find(name: &str) -> Option<&'static Self> {
        TOOLS.iter().find(|tool| tool.name == name)
    }

    /// The tool that provides a runtime.
    pub fn of_runtime(plugin: &str) -> Option<&'static Self> {
        TOOLS.iter().find(|tool| tool.runtime == Some(plugin))
    }

    /// The index of a tool in [`TOOLS`].
    pub fn rank(name: &str) -> Option<usize> {
        TOOLS.iter().position(|tool| tool.name == name)
    }

    /// The series of a version.
    pub fn series<'a>(&self, version: &'a [u32]) -> &'a [u32] {
        version.get(..self.series_length).unwrap_or(version)
    }

    /// True if a version is within a range, as the tool's own package manager reads it.
    pub fn allows(&self, wanted: &str, version: &[u32]) -> bool {
        let tilde = if self.name == "php" { Tilde::LastMayGrow } else { Tilde::SameMinor };
        range::allows(wanted, tilde, version)
    }

    /// True if a version no longer gets fixes. Series that are newer than the table count as supported.
    pub fn has_ended(&self, version: &[u32], now: Timestamp) -> bool {
        let series = self.series(version);
        let Some(next) = self.support.iter().find(|listed| range::numbers(listed.series).as_slice() >= series) else {
            return false;
        };

        let end = date(next.end_year, next.end_month, 1).last_of_month().to_zoned_datetime(TimeZone::UTC);
        let has_passed = end.is_ok_and(|end| i128::from(end.timestamp().as_millisecond()) < i128::from(now.0));
        let is_long_term = range::numbers(next.series) == series;
        !is_long_term || has_passed
    }
}
