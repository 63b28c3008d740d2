//! The software that `pm up` and `pm runtime add` install on servers. Nothing else can be installed through the API.

use crate::application::image::Capability;
use crate::manifest::runtime;
use crate::node::NodeDescription;

/// Packages that are installed together, under one name.
#[derive(Debug, PartialEq, Eq)]
pub struct Software {
    /// The name for `pm runtime add`, followed by other spellings.
    pub names: &'static [&'static str],
    /// The runtime that a node with it offers.
    pub runtime: Option<&'static str>,
    /// The software's parts.
    pub parts: &'static [Part],
}

/// Packages that are installed unless a machine has their program, from whatever source.
#[derive(Debug, PartialEq, Eq)]
pub struct Part {
    /// Programs or absolute paths, separated by spaces, which may be patterns. The part is present if any of them is.
    pub markers: &'static str,
    /// The packages on Debian and Ubuntu.
    pub apt: &'static str,
    /// The packages on Fedora and RHEL.
    pub dnf: &'static str,
}

const fn part(markers: &'static str, apt: &'static str, dnf: &'static str) -> Part {
    Part { markers, apt, dnf }
}

/// The names of what `pm up` installs.
pub const STANDARD: [&str; 6] = ["network", "tools", "compiler", "python", "node", "postgres"];

/// Everything that can be installed.
#[rustfmt::skip]
pub const ALL: &[Software] = &[
    Software { names: &["network", "nftables"], runtime: None, parts: &[
        part("nft", "nftables", "nftables"),
        part("ip", "iproute2", "iproute"),
    ] },
    Software { names: &["tools", "git"], runtime: None, parts: &[
        part("update-ca-certificates update-ca-trust", "ca-certificates", "ca-certificates"),
        part("git", "git", "git-core"),
        part("gpgv sqv", "gpgv", "/usr/bin/gpgv"),
        part("tar", "tar", "tar"),
        part("unzip", "unzip", "unzip"),
        part("xz", "xz-utils", "xz"),
        part("bzip2", "bzip2", "bzip2"),
        part("zstd", "zstd", "zstd"),
        part("/usr/share/zoneinfo/tzdata.zi", "tzdata", "tzdata"),
        part("/usr/share/i18n/locales/en_US", "locales", "glibc-locale-source"),
    ] },
    Software { names: &["compiler", "gcc"], runtime: None, parts: &[
        part("g++", "build-essential", "gcc-c++"),
        part("make", "make", "make"),
        part("pkg-config", "pkg-config", "pkgconf-pkg-config"),
        part("/usr/include/postgresql/libpq-fe.h /usr/include/libpq-fe.h", "libpq-dev", "libpq-devel"),
    ] },
    Software { names: &["python", "python3"], runtime: Some(runtime::PYTHON), parts: &[
        // The default of RHEL 9 is too old for today's frameworks.
        part("/usr/lib*/python3.??/ensurepip/__init__.py", "python3-venv", "python3.12"),
        part("/usr/include/python3.??/Python.h", "python3-dev", "python3-devel python3.12-devel"),
    ] },
    Software { names: &["node", "nodejs"], runtime: Some(runtime::NODE), parts: &[
        part("node", "nodejs", "nodejs"),
        part("npm", "npm", "npm"),
    ] },
    Software { names: &["php"], runtime: Some(runtime::PHP), parts: &[
        part(
            "/usr/sbin/php-fpm*",
            "php-cli php-fpm php-curl php-gd php-intl php-mbstring php-mysql php-pgsql php-sqlite3 php-xml php-zip",
            "php-cli php-fpm php-gd php-intl php-mbstring php-mysqlnd php-pgsql php-xml php-pecl-zip",
        ),
        part("composer", "composer", "composer"),
    ] },
    Software { names: &["ruby"], runtime: Some(runtime::RUBY), parts: &[
        part("bundle", "ruby-dev ruby-bundler", "ruby-devel rubygem-bundler"),
        part("/usr/include/yaml.h", "libyaml-dev", "libyaml-devel"),
    ] },
    Software { names: &["go", "golang"], runtime: Some(runtime::GO), parts: &[
        part("go", "golang-go", "golang"),
    ] },
    Software { names: &["java"], runtime: Some(runtime::JAVA), parts: &[
        part("javac", "default-jdk-headless", "java-devel"),
        part("mvn", "maven", "maven"),
    ] },
    Software { names: &["postgres", "postgresql"], runtime: Some("paasmaker.server.postgres"), parts: &[
        part(
            "postgres /usr/lib/postgresql/*/bin/postgres /usr/pgsql-*/bin/postgres",
            "postgresql",
            "postgresql-server postgresql-contrib",
        ),
    ] },
    Software { names: &["mariadb", "mysql"], runtime: Some("paasmaker.server.mariadb"), parts: &[
        // The scripts of Debian's `mariadb-server` would take over an existing /var/lib/mysql.
        part("mariadbd /usr/libexec/mariadbd", "mariadb-server-core mariadb-client", "mariadb-server"),
    ] },
    Software { names: &["redis", "valkey"], runtime: Some("paasmaker.server.redis"), parts: &[
        part("redis-server valkey-server", "redis-server", "redis valkey"),
    ] },
];

impl Software {
    /// Looks a name up, ignoring case.
    ///
    /// # Errors
    /// Lists the known names.
    pub fn find(name: &str) -> Result<&'static Self, String> {
        if name.eq_ignore_ascii_case("buildah") {
            return Err("buildah is not used as a builder: leave it out, because nodes fetch BuildKit".to_owned());
        }

        let has_name = |software: &Self| software.names.iter().any(|spelling| spelling.eq_ignore_ascii_case(name));
        ALL.iter().find(|software| has_name(software)).ok_or_else(|| {
            let names: Vec<&str> = ALL.iter().map(Self::name).collect();
            format!("`{name}` is not one of {}", names.join(", "))
        })
    }

    /// True if it provides a runtime that the node has installed.
    pub fn is_offered_by(&self, node: &NodeDescription) -> bool {
        node.runtimes.iter().any(|(plugin, versions)| {
            Some(plugin.as_str()) == self.runtime && versions.iter().any(|version| version == runtime::LATEST)
        })
    }

    /// True if the node has detected the software, or if a node's description cannot show whether it has.
    pub fn is_ready_on(&self, node: &NodeDescription) -> bool {
        if self.name() == Capability::Network.version() {
            return node.runtimes.values().flatten().any(|version| version == self.name());
        }
        self.runtime.is_none() || self.is_offered_by(node)
    }

    /// The software's usual name.
    pub fn name(&self) -> &'static str {
        self.names.first().copied().unwrap_or_default()
    }
}

/// The command that installs these runtimes on all nodes, in backticks. None if it can install none of them.
pub fn add_command(plugins: &[&str]) -> Option<String> {
    let names: Vec<&str> = ALL
        .iter()
        .filter(|software| software.runtime.is_some_and(|plugin| plugins.contains(&plugin)))
        .map(Software::name)
        .collect();
    (!names.is_empty()).then(|| format!("`pm runtime add {}`", names.join(" ")))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn standard_set_and_all_managed_servers_can_be_installed() {
        assert!(STANDARD.iter().all(|name| Software::find(name).is_ok()));
        let servers: Vec<&str> = crate::manifest::service::servers().map(|server| server.runtime).collect();
        assert_eq!(add_command(&servers).unwrap(), "`pm runtime add postgres mariadb redis`");
        assert_eq!(Software::find("MySQL").unwrap().name(), "mariadb");
    }

    #[test]
    fn buildah_is_refused_with_the_step_to_take() {
        assert!(Software::find("buildah").unwrap_err().contains("leave it out"));
    }
}
