//! Static pages without a program: as they are, or as a generator builds them.

use common::manifest::runtime;

use crate::languages::node;
use crate::languages::version::{declared, toolchain};
use crate::plan::draft::{Draft, Language, Program};
use crate::platforms::netlify::{NETLIFY, publish_dir};
use crate::{Source, toml_text};

const MKDOCS: [&str; 2] = ["mkdocs.yml", "mkdocs.yaml"];
const HUGO: [&str; 4] = [
    "hugo.toml",
    "hugo.yaml",
    "hugo.json",
    "config/_default/hugo.toml",
];

/// The alternative to the configuration of a web server.
pub(crate) const SITES: &str = "use `_redirects` and `_headers` for the special rules of a site";

/// Adds a Hugo site, which may also have the files of Go and Node.js; returns false for other projects.
pub(crate) fn add_hugo(source: &Source<'_>, draft: &mut Draft) -> bool {
    let older = source.text("config.toml").filter(|text| {
        let has_pages = source.paths.iter().any(|path| {
            ["content/", "layouts/", "themes/"]
                .iter()
                .any(|folder| path.starts_with(folder))
        });
        has_pages
            && ["baseURL", "baseurl"]
                .iter()
                .any(|key| toml_text(text, &[key]).is_some())
    });
    let file = HUGO
        .into_iter()
        .find(|file| source.has(file))
        .or_else(|| older.map(|_| "config.toml"));
    let Some(file) = file.filter(|_| draft.has_no_processes()) else {
        return false;
    };
    if !toolchain::add(
        source,
        draft,
        "hugo",
        (declared::first(source, "hugo", &[]), file),
    ) {
        draft.require("hugo", "apt install hugo", file);
    }
    node::add_packages(source, draft);
    // The site has several hostnames here.
    draft.prepare("hugo --minify --baseURL /", file);
    draft.serve(
        Program::Files(publish_dir(source).unwrap_or_else(|| "public".to_owned())),
        file,
    );
    true
}

/// Adds the site of MkDocs or `netlify.toml`, unless the project has a program.
pub(crate) fn add_built(source: &Source<'_>, draft: &mut Draft) {
    let netlify = source.text(NETLIFY);
    let mkdocs = MKDOCS
        .into_iter()
        .find_map(|file| Some((file, source.text(file)?)));
    if let Some((file, text)) = mkdocs.filter(|_| draft.has_no_processes()) {
        draft
            .language
            .take_if(|language| language.plugin != runtime::PYTHON);
        draft
            .language
            .get_or_insert_with(|| Language::latest(runtime::PYTHON, file));
        let requirements = ["docs/requirements.txt"]
            .into_iter()
            .find(|file| source.has(file));
        let theme = if text.contains("material") {
            "mkdocs-material"
        } else {
            "mkdocs"
        };
        let packages = requirements.map_or_else(|| theme.to_owned(), |file| format!("-r {file}"));
        draft.arrange(format!("[ -e .venv/bin/mkdocs ] || {{ python -m venv .venv && .venv/bin/pip install {packages}; }}"), file);
        draft.prepare(
            ".venv/bin/mkdocs build --site-dir site && rm -r .venv",
            file,
        );
        draft.serve(Program::Files("site".to_owned()), file);
    }
    if let Some(root) = publish_dir(source).filter(|_| draft.has_no_processes()) {
        let command = netlify
            .as_ref()
            .and_then(|text| toml_text(text, &["build", "command"]));
        if let Some(command) =
            command.filter(|command| draft.prepare.iter().all(|known| known.text != *command))
        {
            draft.prepare(command, NETLIFY);
        }
        draft.serve(Program::Files(root), NETLIFY);
    }
    if netlify.is_some() {
        draft.notice(format!("{NETLIFY} is not read, except for the directory and the command of a static site: {SITES}"));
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
