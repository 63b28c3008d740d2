//! Static pages without a program: as they are, or as a generator builds them.

use common::manifest::runtime;

use crate::draft::{Draft, Language, Program};
use crate::evidence::netlify::{NETLIFY, build_setting, publish_dir};
use crate::formats::toml::toml_text;
use crate::languages::version::{declared, toolchain};
use crate::languages::{build_caches, node};
use crate::source::Source;

const MKDOCS_FILES: [&str; 2] = ["mkdocs.yml", "mkdocs.yaml"];
const HUGO_FILES: [&str; 4] = ["hugo.toml", "hugo.yaml", "hugo.json", "config/_default/hugo.toml"];

/// The alternative to the configuration of a web server.
pub(crate) const SITES: &str = "use `_redirects` and `_headers` for the special rules of a site";

/// The configuration of a Hugo site. Other programs use its older name, `config.toml`, too.
fn detect_hugo(source: &Source<'_>) -> Option<&'static str> {
    HUGO_FILES.into_iter().find(|file| source.has(file)).or_else(|| {
        let text = source.text("config.toml")?;
        toml_text(&text, &["baseURL"]).or_else(|| toml_text(&text, &["baseurl"]))?;
        let folders = ["content/", "layouts/", "themes/"];
        let has_pages = folders.iter().any(|folder| source.has_below(folder));
        has_pages.then_some("config.toml")
    })
}

/// Adds a Hugo site, which may also have the files of Go and Node.js; returns false for other projects.
pub(crate) fn add_hugo(source: &Source<'_>, draft: &mut Draft) -> bool {
    if !draft.has_no_processes() {
        return false;
    }
    let Some(file) = detect_hugo(source) else {
        return false;
    };

    let declared = declared::first(source, "hugo", &[]);
    if !toolchain::add(source, draft, "hugo", declared, file) {
        draft.require("hugo", "apt install hugo", file);
    }
    node::add_packages(source, draft);

    // The site has several hostnames here.
    build_caches::around(source, draft, &[build_caches::HUGO], |draft| {
        draft.prepare("hugo --minify --baseURL /", file);
    });
    let root = publish_dir(source).unwrap_or_else(|| "public".to_owned());
    draft.serve(Program::Files(root), file);
    true
}

/// Adds the site of MkDocs or `netlify.toml`, unless the project has a program.
pub(crate) fn add_built(source: &Source<'_>, draft: &mut Draft) {
    let netlify = source.text(NETLIFY);
    if draft.has_no_processes()
        && let Some((file, text)) = source.first_text(&MKDOCS_FILES)
    {
        draft.language.take_if(|language| language.plugin != runtime::PYTHON);
        draft.language.get_or_insert_with(|| Language::latest(runtime::PYTHON, file));
        let packages = if source.has("docs/requirements.txt") {
            "-r docs/requirements.txt"
        } else if text.contains("material") {
            "mkdocs-material"
        } else {
            "mkdocs"
        };
        draft.arrange(
            format!("[ -e .venv/bin/mkdocs ] || {{ python -m venv .venv && .venv/bin/pip install {packages}; }}"),
            file,
        );
        draft.prepare(".venv/bin/mkdocs build --site-dir site && rm -r .venv", file);
        draft.serve(Program::Files("site".to_owned()), file);
    }

    if draft.has_no_processes()
        && let Some(root) = publish_dir(source)
    {
        if let Some(text) = &netlify
            && let Some(command) = build_setting(text, "command")
            && draft.prepare.iter().all(|step| step.text != command)
        {
            draft.prepare(command, NETLIFY);
        }
        draft.serve(Program::Files(root), NETLIFY);
    }

    if netlify.is_some() {
        draft.used_declarations.insert(NETLIFY.to_owned());
        draft.notice(format!(
            "{NETLIFY} is not read, except for the directory and the command of a static site: {SITES}"
        ));
    }
}

/// Adds the directory that contains an `index.html`.
pub(crate) fn add(source: &Source<'_>, draft: &mut Draft) {
    for (page, root) in [
        ("index.html", "."),
        ("public/index.html", "public"),
        ("htdocs/index.html", "htdocs"),
        ("dist/index.html", "dist"),
        ("build/index.html", "build"),
        ("_site/index.html", "_site"),
    ] {
        if source.has(page) {
            draft.serve(Program::Files(root.to_owned()), page);
            return;
        }
    }
}
