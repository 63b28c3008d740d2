//! Everything that tests may need beyond what the README names. `scripts/install-test-tools` installs it.

use std::path::{Path, PathBuf};
use std::process::Command;
use std::{env, fs};

use crate::skip::Need;

const INSTALL_SCRIPT: &str = "scripts/install-test-tools";

/// Declares programs, each with its Debian package.
macro_rules! programs {
    ($($need:ident: $program:literal from $package:literal,)*) => {$(
        #[doc = concat!("The program `", $program, "`.")]
        pub const $need: Need = new($program, concat!("apt-get install ", $package), || program($program));
    )*};
}

programs! {
    AGE: "age" from "age",
    APACHE: "apache2" from "apache2-bin",
    APPARMOR_PARSER: "apparmor_parser" from "apparmor",
    APT: "apt-get" from "apt",
    GPG: "gpg" from "gnupg",
    GPGV: "gpgv" from "gpgv",
    SQV: "sqv" from "sqv",
    BUILDAH: "buildah" from "buildah",
    BUSYBOX: "busybox" from "busybox-static",
    CERTUTIL: "certutil" from "libnss3-tools",
    CHROMIUM: "chromium" from "chromium",
    DEBOOTSTRAP: "debootstrap" from "debootstrap",
    DPKG: "dpkg-deb" from "dpkg",
    EXT4: "mkfs.ext4" from "e2fsprogs",
    GIT_LFS: "git-lfs" from "git-lfs",
    GUNICORN: "gunicorn" from "gunicorn",
    H2LOAD: "h2load" from "nghttp2-client",
    HAPROXY: "haproxy" from "haproxy",
    IPROUTE: "tc" from "iproute2",
    KDIG: "kdig" from "knot-dnsutils",
    KNOT: "knotd" from "knot",
    LIGHTTPD: "lighttpd" from "lighttpd",
    LOCALES: "locale-gen" from "locales",
    MAN: "man" from "man-db",
    MARIADB: "mariadbd" from "mariadb-server",
    MERCURIAL: "hg" from "mercurial",
    NFTABLES: "nft" from "nftables",
    NGINX: "nginx" from "nginx",
    NODE: "node" from "nodejs",
    NPM: "npm" from "npm",
    NSPAWN: "systemd-nspawn" from "systemd-container",
    OATHTOOL: "oathtool" from "oathtool",
    PEBBLE: "pebble" from "pebble",
    PROMETHEUS: "prometheus" from "prometheus",
    QEMU: "qemu-system-x86_64" from "qemu-system-x86",
    REDIS: "redis-server" from "redis-server",
    REGISTRY: "docker-registry" from "docker-registry",
    SIDEKIQ: "sidekiq" from "ruby-sidekiq",
    SLOWHTTPTEST: "slowhttptest" from "slowhttptest",
    SQLITE: "sqlite3" from "sqlite3",
    SSH: "ssh" from "openssh-client",
    SUDO: "sudo" from "sudo",
    SSHD: "sshd" from "openssh-server",
    STRACE: "strace" from "strace",
    UNZIP: "unzip" from "unzip",
    USER_MODE_LINUX: "linux.uml" from "user-mode-linux",
    XFS: "mkfs.xfs" from "xfsprogs",
    ZSTD: "zstd" from "zstd",
}

/// The rights to mount file systems and create networks, which root lacks in most containers.
pub const ROOT: Need = new("root", "run the tests as root, in a container with `--privileged`", || {
    succeeds("unshare", &["--mount", "--net", "true"])
});
/// A kernel that enforces the profiles of AppArmor. CI may skip this test, because it also runs in user-mode Linux.
pub const APPARMOR: Need = Need {
    is_optional: true,
    ..new("AppArmor", "boot with `security=apparmor`; `--all` also runs this test in user-mode Linux", || {
        existing_path("/sys/kernel/security/apparmor")
    })
};
/// A memory controller below which a test can put a whole cluster. In version 2, instances are outside of it.
/// CI may skip this test, because `heart` has a smaller one for both versions.
pub const MEMORY_CGROUP_V1: Need = Need {
    is_optional: true,
    ..new("cgroups of version 1", "boot with `systemd.unified_cgroup_hierarchy=0`", || {
        existing_path("/sys/fs/cgroup/memory/memory.limit_in_bytes")
    })
};
/// The device that turns files into disks.
pub const LOOP_DEVICES: Need = new("loop devices", "modprobe loop", || existing_path("/dev/loop-control"));
/// The directory with the programs of the system's newest PostgreSQL.
pub const POSTGRES: Need = new("PostgreSQL", "apt-get install postgresql", || {
    entries("/usr/lib/postgresql")
        .map(|version| version.join("bin"))
        .filter(|path| path.join("postgres").exists())
        .max()
});
/// The installation to which tests upgrade the system's PostgreSQL.
pub const POSTGRES_17: Need =
    new("PostgreSQL 17 and an older one", INSTALL_SCRIPT, || existing_path("/opt/paasmaker-tests/postgresql-17"));
/// The directory with MySQL, and with MariaDB of the next Debian.
pub const OTHER_MYSQL_SERVERS: Need = new("MySQL and a newer MariaDB", "scripts/install-test-tools --soak", || {
    existing_path("/opt/paasmaker-tests/mysql-servers")
});
/// The fork of Redis, in a version with a format of its own.
pub const VALKEY: Need =
    new("Valkey", INSTALL_SCRIPT, || existing_path("/opt/paasmaker-tests/valkey/bin/valkey-server"));
/// A Redis whose format neither Valkey nor the system's Redis reads.
pub const REDIS_8: Need =
    new("Redis 8", INSTALL_SCRIPT, || existing_path("/opt/paasmaker-tests/redis-8/bin/redis-server"));
/// The builder of Dockerfiles, as a node fetches it.
pub const BUILDKIT: Need = new("BuildKit", INSTALL_SCRIPT, || find_in_cache("buildkit"));
/// The storage of a registry with the image `mongo:8.0`.
pub const MONGODB_IMAGE: Need = new("an image of MongoDB", INSTALL_SCRIPT, || find_in_cache("mongodb-registry"));
/// The storage of a registry with a stand-in for `redmine:6.1`.
pub const REDMINE_IMAGE: Need =
    new("an image of Redmine", "scripts/install-test-tools --soak", || find_in_cache("redmine-registry"));
/// The program, whose name has its version.
pub const PHP_FPM: Need = new("php-fpm", "apt-get install php-fpm", || {
    entries("/usr/sbin").find(|path| path.to_string_lossy().contains("/php-fpm"))
});
/// Python's virtual environments.
pub const VENV: Need =
    new("Python's venv", "apt-get install python3-venv", || succeeds("python3", &["-c", "import ensurepip"]));
/// A mail server, for the system's Python.
pub const AIOSMTPD: Need =
    new("aiosmtpd", "apt-get install python3-aiosmtpd", || succeeds("/usr/bin/python3", &["-c", "import aiosmtpd"]));
/// A client of MongoDB, for the system's Python.
pub const PYMONGO: Need =
    new("PyMongo", "apt-get install python3-pymongo", || succeeds("/usr/bin/python3", &["-c", "import pymongo"]));
/// A task queue for Python. The version of Debian 12 loses a task that arrives while an idle worker stops.
pub const CELERY: Need = new("Celery", INSTALL_SCRIPT, || existing_path("/opt/paasmaker-tests/celery/bin/celery"));
/// A Python with Django, Gunicorn, and the drivers of PostgreSQL and MySQL.
pub const DJANGO: Need = new("Django", INSTALL_SCRIPT, || existing_path("/opt/paasmaker-tests/django/bin/python"));
/// The framework, for the system's PHP.
pub const LARAVEL: Need = new("Laravel", "apt-get install php-cli php-laravel-framework", || {
    existing_path("/usr/share/php/Illuminate/autoload.php")
});
/// PHP's client of Redis.
pub const PHP_REDIS: Need = new("PhpRedis", "apt-get install php-redis", || succeeds("php", &["--ri", "redis"]));
/// The directory with the packages of a task queue for Node.js.
pub const BULLMQ: Need = new("BullMQ", INSTALL_SCRIPT, || existing_path("/opt/paasmaker-tests/bullmq/node_modules"));
/// The system's time zones.
pub const TIME_ZONES: Need =
    new("time zones", "apt-get install tzdata", || existing_path("/usr/share/zoneinfo/Europe/Berlin"));
/// The root file system of an empty server.
pub const DEBIAN_SERVER: Need = new("an empty Debian server", INSTALL_SCRIPT, || find_in_cache("server-bookworm"));
/// The root file system of an empty server with Debian 13.
pub const DEBIAN_13_SERVER: Need =
    new("an empty server with Debian 13", "scripts/install-test-tools --soak", || find_in_cache("server-trixie"));
/// The root file system and the kernel of a virtual machine with Debian 13.
pub const VIRTUAL_SERVER: Need =
    new("a virtual server with Debian 13", "scripts/install-test-tools --soak", || find_in_cache("virtual-trixie"));
/// The programs of a server with buckets, accounts and DNS zones.
pub const MOTO: Need = new("moto", INSTALL_SCRIPT, || find_in_cache("moto/bin"));
/// A Python with the official client of the Model Context Protocol.
pub const MCP_CLIENT: Need = new("mcp", INSTALL_SCRIPT, || find_in_cache("mcp/bin/python"));
/// A forge.
pub const GITEA: Need = new("Gitea", INSTALL_SCRIPT, || find_in_cache("gitea/bin/gitea"));
/// The installer of toolchains: its wheels in `wheels`, and its module in `lib`.
pub const RATTLER: Need = new("py-rattler", INSTALL_SCRIPT, || find_in_cache("rattler"));
/// The program that writes a client from the API's document.
pub const CLIENT_GENERATOR: Need =
    new("openapi-python-client", INSTALL_SCRIPT, || find_in_cache("openapi-python-client/bin/openapi-python-client"));
/// The directory with the packages of an identity provider.
pub const OIDC_PROVIDER: Need = new("oidc-provider", INSTALL_SCRIPT, || find_in_cache("oidc-provider"));
/// The directory with the packages that drive a browser.
pub const PLAYWRIGHT: Need = new("Playwright", INSTALL_SCRIPT, || find_in_cache("playwright"));
/// The directory with the programs of released versions, which are too large for the repository.
pub const RELEASED_PROGRAMS: Need =
    new("the released programs", "set PM_TEST_RELEASED_PROGRAMS (docs/development/testing.md)", || {
        existing_path(env::var_os("PM_TEST_RELEASED_PROGRAMS")?)
    });

/// Sandboxes, as a running heart reports them.
pub const SANDBOXES: Need = observed("sandboxes", "run the tests as root, or allow user namespaces");
/// Control groups, as a running heart reports them.
pub const CONTROL_GROUPS: Need = observed("control groups", ROOT.remedy);
/// A system that lacks the package which a test installs for an application.
pub const NO_FIGLET: Need = observed("a system without figlet", "apt-get remove figlet");
/// The flag without which a seed does not determine a simulation.
pub const TOKIO_UNSTABLE: Need = observed("the flags of .cargo/config.toml", "unset RUSTFLAGS");

/// Project quotas. CI may skip these tests, because they also run in user-mode Linux, whose disk has quotas.
pub const QUOTAS: Need = Need {
    is_optional: true,
    ..observed("disk quotas", "mount TMPDIR with `prjquota`; `--all` also runs these tests in user-mode Linux")
};
/// A processor on which Debian's user-mode Linux boots. CI may skip these tests, because it cannot choose one.
pub const KNOWN_PROCESSOR: Need = Need {
    is_optional: true,
    ..observed("a processor that user-mode Linux supports", "install a newer user-mode-linux")
};

const fn new(name: &'static str, remedy: &'static str, find: fn() -> Option<PathBuf>) -> Need {
    Need { name, remedy, find, is_optional: false }
}

/// A need that only the test itself can check, which then calls [`Need::skip`].
const fn observed(name: &'static str, remedy: &'static str) -> Need {
    new(name, remedy, || None)
}

/// Finds a program of the system. Sandboxes would not see one in a home directory.
fn program(name: &str) -> Option<PathBuf> {
    let directories = ["/usr/local/sbin", "/usr/local/bin", "/usr/sbin", "/usr/bin", "/sbin", "/bin"];
    directories.iter().find_map(|directory| existing_path(Path::new(directory).join(name)))
}

fn succeeds(program: &str, arguments: &[&str]) -> Option<PathBuf> {
    let output = Command::new(program).args(arguments).output().ok()?;
    output.status.success().then(|| program.into())
}

fn find_in_cache(path: &str) -> Option<PathBuf> {
    existing_path(env::home_dir()?.join(".cache/paasmaker").join(path))
}

fn existing_path(path: impl Into<PathBuf>) -> Option<PathBuf> {
    Some(path.into()).filter(|path| path.exists())
}

fn entries(directory: &str) -> impl Iterator<Item = PathBuf> {
    fs::read_dir(directory).into_iter().flatten().flatten().map(|entry| entry.path())
}
