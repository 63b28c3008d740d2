//! A frontend that fails to build fails the deployment, unless its result is committed.

use super::{FLASK, check};

const FALLBACK: &str = "if it fails, the committed result is used";
const VITE: &str = r#"{"scripts": {"build": "vite build"}}"#;

/// A project that has a file, which git tracks.
fn project<'a>(package: &'a str, tracked: &'a str) -> Vec<(&'a str, &'a str)> {
    let server = [("requirements.txt", "flask"), ("app.py", FLASK)];
    [server.as_slice(), &[("frontend/package.json", package), (tracked, ""), (".git/index", tracked)]].concat()
}

#[test]
fn committed_result_replaces_a_failed_build() {
    let tailwind = r#"{"scripts": {"build": "tailwindcss -i in.css -o ../static/site.css"}}"#;
    let mut configured = project(VITE, "static/app/index.html");
    configured.push(("frontend/vite.config.ts", "build: { outDir: resolve(__dirname, '../static/app') }"));

    check(&project(VITE, "frontend/dist/assets/shop.js"), &[FALLBACK, "the committed frontend/dist is used"]);
    check(&project(tailwind, "static/site.css"), &[FALLBACK, "the committed static/site.css is used"]);
    check(&configured, &[FALLBACK, "the committed static/app is used"]);
}

#[test]
fn sources_placeholders_and_untracked_files_are_not_a_committed_result() {
    let mut untracked = project(VITE, "README.md");
    untracked.push(("frontend/dist/shop.js", ""));
    let in_place = r#"{"scripts": {"build": "esbuild src/shop.js --outdir=."}}"#;

    for files in [
        untracked,
        project(VITE, "frontend/dist/.gitkeep"),
        project(VITE, "frontend/build/webpack.js"),
        project(in_place, "frontend/index.html"),
    ] {
        check(&files, &["its script `build`", "!committed"]);
    }
}
