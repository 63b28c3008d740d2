//! Finds the reason and the next step in the last output of a failed build.

/// Signs of a missing library in the output of a compiler or an installer, and its Debian package.
const MISSING_LIBRARY_SIGNS: [(&str, &str); 8] = [
    ("pg_config executable not found", "libpq-dev"),
    ("libpq-fe.h", "libpq-dev"),
    ("Python.h: No such file", "python3-dev"),
    ("ensurepip is not", "python3-venv"),
    ("curl-config", "libcurl4-openssl-dev"),
    ("MYSQLCLIENT_CFLAGS", "libmariadb-dev pkg-config"),
    ("yaml.h", "libyaml-dev"),
    ("ffi.h: No such file", "libffi-dev"),
];

/// Substrings of the error messages that our own build commands print when they fail.
const PLATFORM_ERRORS: [&str; 2] = [" on this node: it needs ", "could not fetch "];

/// The reason for a failure, if the output shows a known reason.
pub(super) fn reason(output: &str) -> Option<String> {
    // The shim quotes the failed command, which contains the sentence too.
    let lines =
        || output.lines().map(str::trim).filter(|line| !line.starts_with("paasmaker:") && !line.contains("echo "));
    if let Some(platform_error) =
        lines().find(|line| line.contains(PLATFORM_ERRORS[0]) || line.starts_with(PLATFORM_ERRORS[1]))
    {
        return Some(platform_error.to_owned());
    }

    let is_version_missing =
        output.contains("No matching distribution found") || output.contains("requires a different Python");
    let required_versions =
        output.split("Requires-Python >=").skip(1).filter_map(|rest| rest.split([';', ',', ' ', '\n']).next());
    if is_version_missing && let Some(version) = required_versions.last() {
        let missing = lines().find_map(|line| line.split_once("No matching distribution found for "));
        let package = missing.map_or("a package", |(_, package)| package);
        // pip also lists the versions that it has ignored for other packages.
        return Some(format!(
            "{package} does not exist, or needs Python {version}: \
             if the build used an older one, write that version to .python-version"
        ));
    }

    let markers = ["No matching version found for ", "404 Not Found - GET "];
    if let Some((_, package)) = lines().find_map(|line| markers.iter().find_map(|marker| line.split_once(marker))) {
        return Some(format!(
            "the registry does not have {}: check the versions in package.json, and your mirror of the registry",
            package.trim_end_matches('.')
        ));
    }

    let library = MISSING_LIBRARY_SIGNS.iter().find(|(marker, _)| lines().any(|line| line.contains(marker)));
    if let Some((_, package)) = library {
        return Some(format!("this node seems to lack a library: it needs apt install {package}"));
    }

    let outdated_package = "a package could not be compiled, which is usual if it is older than this Python: \
         update it, or write an older version to .python-version";
    (output.contains("Failed to build") && output.contains("pip")).then(|| outdated_package.to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn known_failures_have_a_reason_and_a_next_step() {
        let cases = [
            (
                "PHP lacks extensions on this node: it needs apt install php-gd\npaasmaker: this command ended",
                "apt install php-gd",
            ),
            (
                "6.0 Requires-Python >=3.12; 6.1 Requires-Python >=3.12\n\
                 ERROR: No matching distribution found for Django",
                "Django does not exist, or needs Python 3.12:",
            ),
            ("npm error notarget No matching version found for left@9.9.9.", "have left@9.9.9:"),
            ("npm error 404 Not Found - GET https://npm.example.com/left-1.tgz", "left-1.tgz:"),
            ("Failed to build greenlet\nthis command failed: pip install", "older than this Python"),
            ("Error: pg_config executable not found.", "apt install libpq-dev"),
        ];

        for (output, expected) in cases {
            assert!(reason(output).is_some_and(|reason| reason.contains(expected)), "{output}");
        }
        assert_eq!(reason("make: *** no rule"), None);
    }
}
