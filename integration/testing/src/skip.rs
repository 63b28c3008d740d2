//! Skips a test whose machine lacks something. `scripts/test` counts the skips.

use std::env;
use std::path::PathBuf;

/// Something that a test needs from its machine; [`need`](crate::need) lists them.
#[derive(Clone, Copy, Debug)]
pub struct Need {
    pub(crate) name: &'static str,
    /// The command or step that provides it.
    pub(crate) remedy: &'static str,
    /// Finds its file or directory.
    pub(crate) find: fn() -> Option<PathBuf>,
    /// True if the need cannot be met by installing something, so CI may skip its tests too.
    pub(crate) is_optional: bool,
}

/// [Skips](Need::skip) the test unless the machine has all of these.
pub fn require(needs: &[Need]) {
    for need in needs {
        need.path();
    }
}

impl Need {
    /// True if this machine meets the need.
    pub fn is_met(&self) -> bool {
        (self.find)().is_some()
    }

    /// Returns the needed file or directory, or [skips](Self::skip) the test.
    pub fn path(self) -> PathBuf {
        (self.find)().unwrap_or_else(|| self.skip())
    }

    /// Ends the test's process as skipped. No destructor runs, so state all needs before starting anything.
    ///
    /// # Panics
    /// In CI, unless the need is optional. Also outside nextest, where other tests share the process.
    #[expect(clippy::print_stderr, reason = "Rust's tests have no other way to skip at run time")]
    pub fn skip(self) -> ! {
        let Self { name, remedy, .. } = self;
        let is_counted = env::var_os("NEXTEST").is_some();
        let is_allowed = self.is_optional || env::var("CI").unwrap_or_default().is_empty();
        assert!(is_counted && is_allowed, "this test needs {name}: {remedy}");
        eprintln!("\nSKIPPED: needs {name}: {remedy}");
        std::process::exit(0)
    }
}

#[cfg(test)]
mod tests {
    use std::process::Command;

    use super::*;

    /// Makes the test's process skip, with a need that is `optional` or not.
    const CHILD_NEED_VARIABLE: &str = "PM_TEST_NEED";

    #[test]
    fn a_skip_is_reported_and_fails_where_it_is_forbidden_or_would_not_be_counted() {
        if let Ok(kind) = env::var(CHILD_NEED_VARIABLE) {
            require(&[Need { name: "tea", remedy: "boil water", find: || None, is_optional: kind == "optional" }]);
            panic!("the test continued");
        }
        for (kind, variables, is_skipped) in [
            ("required", &["NEXTEST"][..], true),
            ("required", &["NEXTEST", "CI"], false),
            ("optional", &["NEXTEST", "CI"], true),
            ("optional", &[], false),
        ] {
            let mut child = Command::new(env::current_exe().unwrap());
            child.args(["a_skip_is_reported", "--nocapture"]).env_clear().env(CHILD_NEED_VARIABLE, kind);

            let output = child.envs(variables.iter().map(|name| (name, "1"))).output().unwrap();

            let text = String::from_utf8_lossy(&output.stderr);
            assert!(text.contains("needs tea: boil water"), "{text}");
            assert_eq!(text.contains("SKIPPED"), is_skipped, "{text}");
            assert_eq!(output.status.success(), is_skipped, "{text}");
        }
    }
}
