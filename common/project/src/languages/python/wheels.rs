//! Fits Python to a project's packages: a version for which they were built, and the libraries for those that must be
//! compiled.

use common::manifest::runtime;
use common::pattern::compile;
use common::toolchain::Tool;

use crate::draft::{Draft, Language, apt};
use crate::evidence::dependencies::{Dependencies, Dependency, included};
use crate::languages::version::toolchain;
use crate::source::Source;

/// The minor version of the Python 3 that the first column below is for.
const OLDEST_MINOR_VERSION: u32 = 9;
/// Packages that are tied to Python's version, and their first releases for Python 3.10, 3.11, 3.12, 3.13 and 3.14.
#[rustfmt::skip]
const FIRST_RELEASES: [(&str, [[u32; 3]; 5]); 10] = [
    ("django", [[3, 2, 0], [3, 2, 0], [4, 2, 8], [5, 1, 3], [5, 2, 8]]),
    ("flask", [[1, 0, 0], [1, 0, 0], [2, 3, 0], [2, 3, 0], [3, 1, 0]]),
    ("sqlalchemy", [[1, 3, 0], [1, 3, 0], [1, 4, 49], [2, 0, 31], [2, 0, 41]]),
    ("pydantic", [[1, 9, 0], [1, 10, 0], [2, 4, 0], [2, 8, 0], [2, 12, 0]]),
    ("psycopg2-binary", [[2, 9, 1], [2, 9, 5], [2, 9, 9], [2, 9, 10], [2, 9, 11]]),
    ("asyncpg", [[0, 24, 0], [0, 27, 0], [0, 29, 0], [0, 30, 0], [0, 31, 0]]),
    ("pillow", [[8, 3, 2], [9, 2, 0], [10, 1, 0], [10, 4, 0], [11, 3, 0]]),
    ("numpy", [[1, 21, 2], [1, 23, 2], [1, 26, 0], [2, 1, 0], [2, 3, 2]]),
    ("pandas", [[1, 3, 3], [1, 5, 0], [2, 1, 1], [2, 2, 3], [2, 3, 3]]),
    ("greenlet", [[1, 1, 0], [2, 0, 0], [3, 0, 0], [3, 1, 0], [3, 2, 4]]),
];
/// Packages without wheels, and the Debian packages that they are compiled with.
#[rustfmt::skip]
const LIBRARIES: [(&str, &[&str]); 2] = [
    ("mysqlclient|mysql|flask-mysqldb", &["libmariadb-dev", "libmariadb-dev-compat", "pkg-config"]),
    ("python-ldap|django-auth-ldap", &["libldap-dev", "libsasl2-dev"]),
];

/// A package that accepts later releases of a dependency, but fails with them.
struct DependencyLimit {
    package: &'static str,
    /// The package's first release that does not fail.
    fixed_in: [u32; 2],
    dependency: &'static str,
    /// The first release of the dependency that breaks the package.
    below: &'static str,
}

const DEPENDENCY_LIMITS: [DependencyLimit; 5] = [
    DependencyLimit { package: "flask", fixed_in: [2, 3], dependency: "werkzeug", below: "2.3" },
    DependencyLimit { package: "flask", fixed_in: [3, 0], dependency: "werkzeug", below: "3" },
    DependencyLimit { package: "flask-sqlalchemy", fixed_in: [3, 0], dependency: "sqlalchemy", below: "2" },
    DependencyLimit { package: "pandas", fixed_in: [2, 2], dependency: "numpy", below: "2" },
    DependencyLimit { package: "passlib", fixed_in: [2, 0], dependency: "bcrypt", below: "4.1" },
];

/// The option of pip that holds back packages for which a requirements file has no version; empty if none needs that.
pub(super) fn constraints(source: &Source<'_>, file: &str) -> String {
    let packages = Dependencies::python(source);
    let text = included(source, file).into_iter().filter_map(|file| source.text(&file)).collect::<Vec<_>>().join("\n");

    let mut limits: Vec<_> = DEPENDENCY_LIMITS
        .iter()
        .filter(|DependencyLimit { package: name, fixed_in, dependency, .. }| {
            // The last release of passlib is from 2020.
            let is_old = |package: &Dependency| *name == "passlib" || package.is_older_than(fixed_in);
            packages.get(name).is_some_and(is_old)
                && !compile(&format!(r"(?mi)^{dependency}\S*? *[<>=~!@]")).is_match(&text)
        })
        .collect();
    limits.dedup_by_key(|limit| limit.dependency);

    limits
        .iter()
        .map(|DependencyLimit { dependency, below, .. }| format!(" -c <(echo \"{dependency}<{below}\")"))
        .collect::<Vec<_>>()
        .concat()
}

/// Chooses an older Python if the project names none and its packages are older than the newest. The build installs
/// the packages of `packages_file`.
pub(super) fn fit(source: &Source<'_>, packages_file: &str, draft: &mut Draft) {
    let packages = Dependencies::python(source);
    for (names, libraries) in LIBRARIES {
        if let Some(package) = packages.get(names) {
            for library in libraries {
                apt::add(library, &package.file, source, draft);
            }
        }
    }

    let locked = Dependencies::python_locked(source, packages_file);
    let limits = FIRST_RELEASES.iter().filter_map(|(name, releases)| {
        let package = locked.get(name).or_else(|| packages.get(name))?;
        let (minor, _) = (OLDEST_MINOR_VERSION..).zip(releases).find(|(_, first)| package.is_older_than(*first))?;
        Some((minor, &package.file))
    });
    let Some((limit, file)) = limits.min() else {
        return;
    };

    if let Some((tool, added)) =
        Tool::of_runtime(runtime::PYTHON).and_then(|tool| Some((tool, draft.tools.get(tool.name)?)))
    {
        // Only a range is narrowed, and a running application keeps its version.
        let is_open = [u32::MAX, limit].iter().all(|minor| tool.allows(&added.wanted, &[3, *minor, u32::MAX]));
        if is_open && source.toolchains.is_some_and(|toolchains| toolchains.current.is_empty()) {
            let declared = Some((format!("3.{limit}"), file.as_str()));
            toolchain::add(source, draft, tool.name, declared, file);
        }
        return;
    }

    let minors = source.runtimes.iter().filter(|offered| offered.plugin == runtime::PYTHON).filter_map(|python| {
        let rest = python.version.strip_prefix("3.")?;
        rest.split('.').next()?.parse::<u32>().ok()
    });
    // The newest version that fits, or else the nearest.
    let best = minors
        .filter(|minor| *minor >= OLDEST_MINOR_VERSION)
        .min_by_key(|minor| (*minor > limit, minor.abs_diff(limit)));
    let is_open = |language: &Language| language.version == runtime::LATEST;
    if let Some(minor) = best
        && draft.language.as_ref().is_some_and(is_open)
    {
        draft.language = Some(Language::new(runtime::PYTHON, format!("3.{minor}"), file));
    }
}
