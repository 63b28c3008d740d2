//! The project's own install scripts, when its packages come from the cache (H1).

use super::check;

const PACKAGE: (&str, &str) =
    ("package.json", r#"{"scripts": {"prepare": "husky", "postinstall": "patch-package", "start": "node server.js"}}"#);
const LOCK: (&str, &str) = ("package-lock.json", "{}");

#[test]
fn scripts_run_again_with_cached_packages() {
    check(
        &[PACKAGE, LOCK],
        &[
            " != true ] || env NODE_ENV=development npm run postinstall",
            " != true ] || env NODE_ENV=development npm run prepare",
        ],
    );
}

#[test]
fn each_manager_repeats_the_scripts_that_only_it_runs() {
    let package = ("package.json", r#"{"scripts": {"prepublish": "a", "pnpm:devPreinstall": "b", "start": "c"}}"#);

    check(&[package, LOCK], &["run prepublish", "!run pnpm:devPreinstall"]);
    check(&[package, ("pnpm-lock.yaml", "")], &["run pnpm:devPreinstall", "!run prepublish"]);
}

#[test]
fn changed_patch_renews_the_cache() {
    check(
        &[PACKAGE, LOCK, ("patches/left-pad.patch", "")],
        &["cached node_modules package-lock.json package.json patches/left-pad.patch --"],
    );
}

#[test]
fn scripts_that_the_installation_skips_do_not_run() {
    check(&[PACKAGE, LOCK, (".npmrc", "ignore-scripts = true\r\n")], &["!CACHE_HIT"]);
    check(&[PACKAGE, ("yarn.lock", "\n__metadata:\n  version: 8\n")], &["yarn run postinstall", "!run prepare"]);
}
