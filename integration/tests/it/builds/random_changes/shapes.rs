//! Random edits of workspaces and Python packages, with real package managers and without a manifest.

use std::collections::BTreeSet;
use std::path::Path;
use std::process::Command;

use anyhow::{Result, ensure};
use fastrand::Rng;
use integration::DevProcess;
use testing::{need, require, rounds};

use super::{run_in_release, seed};
use crate::needs::write;
use crate::support::{body, pm_line};

/// The files of a project. Each word in capitals between two `@` stands for a value that the edits change.
type Files = &'static [(&'static str, &'static str)];

const WORKSPACE: Files = &[
    ("package.json", r#"{"name": "shop", "private": true, "workspaces": ["apps/*", "packages/*"]}"#),
    ("templates/page", "@TEMPLATE@"),
    ("packages/shared/text", "@SHARED@"),
    (
        "packages/shared/package.json",
        r#"{"name": "shared", "version": "1.0.0", "dependencies": {"is-number": "5.0.0"},
        "scripts": {"postinstall": "cp text installed", "build": "cp installed built"}}"#,
    ),
    (
        "apps/web/package.json",
        r#"{"name": "web", "version": "1.0.0", "scripts": {"build": "node build.js", "start": "node server.js"},
        "dependencies": {"shared": "@LOCAL@", "is-number": "@VERSION@"}}"#,
    ),
    (
        "apps/web/build.js",
        "const fs = require('fs');
        const texts = [require.resolve('shared/built'), '../../templates/page'].map(file => fs.readFileSync(file));
        fs.writeFileSync('page', [...texts, process.env.LABEL].join(' '));",
    ),
    (
        "apps/web/server.js",
        "const page = `@MEMBER@ ${require('fs').readFileSync('page')} ${require('is-number/package.json').version}`;
        require('http').createServer((_, response) => response.end(page)).listen(process.env.PORT);",
    ),
];

/// Its code is in `src`, so only the installed package can be imported.
const PACKAGE: Files = &[
    ("Procfile", "web: shop"),
    (
        "pyproject.toml",
        "[project]\nname = 'shop'\nversion = '1'\nrequires-python = '>=3.11'\ndependencies = ['six==@VERSION@']\n\
         [project.scripts]\nshop = 'shop:main'\n\
         [build-system]\nrequires = ['hatchling']\nbuild-backend = 'hatchling.build'\n",
    ),
    ("src/shop/shared.py", "TEXT = '@SHARED@'"),
    ("src/shop/page.txt", "@TEMPLATE@"),
    (
        "src/shop/__init__.py",
        "import os, pathlib, six, wsgiref.simple_server as server\nfrom .shared import TEXT\n\
         template = pathlib.Path(__file__).with_name('page.txt').read_text()\n\
         page = ' '.join(['@MEMBER@', TEXT, template, os.environ['LABEL'], six.__version__]).encode()\n\
         def main(): server.make_server('', int(os.environ['PORT']), \
         lambda _, start: start('200 OK', []) and [page]).serve_forever()\n",
    ),
];

const FRONTEND: Files = &[
    ("requirements.txt", "six==@VERSION@"),
    ("Procfile", "web: python server.py"),
    ("templates/page.txt", "@TEMPLATE@"),
    ("frontend/package.json", r#"{"scripts": {"build": "vite build"}, "devDependencies": {"vite": "^7"}}"#),
    ("frontend/vite.config.mjs", "export default {envPrefix: 'LABEL'}"),
    ("frontend/index.html", "<script type=module src=/main.js></script>"),
    (
        "frontend/main.js",
        "import page from '../templates/page.txt?raw';
        console.log('text:@SHARED@', `text:${import.meta.env.LABEL}`); console.log(page);",
    ),
    (
        "server.py",
        "import glob, os, re, six, wsgiref.simple_server as server\n\
         [bundle] = [open(path).read() for path in glob.glob('frontend/dist/assets/*.js')]\n\
         texts = [re.search(kind + r'\\d+', bundle)[0] for kind in ['shared', 'template', 'label']]\n\
         page = ' '.join(['@MEMBER@', *texts, six.__version__]).encode()\n\
         server.make_server('', int(os.environ['PORT']), lambda _, start: start('200 OK', []) and [page]).serve_forever()\n",
    ),
];

/// The paths, kinds and modes of a release. Contents differ, because package managers write times into their files.
/// The running `npm start` has a log.
const LISTING: &str = "cd && find . -name __pycache__ -prune -o -name _logs -prune -o -printf '%p %y %m\n' | sort";

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Edit {
    Member,
    Shared,
    Template,
    Variable,
    Dependency,
}

/// A kind of project.
#[derive(Default)]
struct Shape {
    files: Files,
    /// The files that choose the package manager.
    manager_files: Files,
    /// The version with which a member depends on another.
    local_version: &'static str,
    /// Two versions of its dependency.
    versions: [&'static str; 2],
    /// The Python program that writes its lock file.
    locker: Option<&'static str>,
    /// The message about a reused build that must appear after an edit of the server.
    reused: Option<&'static str>,
}

impl Shape {
    fn workspace(manager_files: Files, local_version: &'static str) -> Self {
        Self { files: WORKSPACE, manager_files, local_version, versions: ["6.0.0", "7.0.0"], ..Self::default() }
    }

    fn python(files: Files, locker: Option<&'static str>) -> Self {
        Self { files, locker, versions: ["1.15.0", "1.16.0"], ..Self::default() }
    }

    /// Writes the project after these edits. Returns its directory and the page that it must serve.
    fn write(&self, dev: &DevProcess, edits: &[Edit]) -> Result<(String, String)> {
        let count = |kind| edits.iter().filter(|edit| **edit == kind).count();
        let values = [
            ("@MEMBER@", format!("member{}", count(Edit::Member))),
            ("@SHARED@", format!("shared{}", count(Edit::Shared))),
            ("@TEMPLATE@", format!("template{}", count(Edit::Template))),
            ("@LABEL@", label(edits)),
            ("@VERSION@", self.versions[count(Edit::Dependency) % 2].to_owned()),
        ];

        let mut directory = String::new();
        for (path, text) in self.files.iter().chain(self.manager_files) {
            let text = text.replace("@LOCAL@", self.local_version);
            let text = values.iter().fold(text, |text, (name, value)| text.replace(name, value));
            directory = write(dev, "shop", &[(path, &text)])?;
        }
        if let Some(locker) = self.locker
            && edits.last().is_none_or(|edit| *edit == Edit::Dependency)
        {
            lock(locker, Path::new(&directory))?;
        }
        Ok((directory, values.map(|(_, value)| value).join(" ")))
    }

    async fn edit_at_random(&self) -> Result<()> {
        require(&[need::ROOT, need::NPM, need::VENV]);
        let dev = DevProcess::start().await?;
        let deploy = async |name: &str, edits: &[Edit]| {
            let (directory, page) = self.write(&dev, edits)?;
            if name != "shop" || edits.last().is_none_or(|edit| *edit == Edit::Variable) {
                pm_line(&dev, &format!("env set {name} LABEL={}", label(edits))).await?;
            }
            let has_same_source = name == "shop" && edits.last() == Some(&Edit::Variable);
            let arguments = if has_same_source {
                vec!["deploy", "--rebuild", name]
            } else {
                vec!["deploy", &directory, "--as", name]
            };
            let output = dev.pm(&arguments).await?.success()?.stderr;
            assert_eq!(body(&dev, name).await?, page, "after {edits:?}: {output}");
            anyhow::Ok(output)
        };

        let mut edits =
            [Edit::Member, Edit::Shared, Edit::Template, Edit::Variable, Edit::Dependency].repeat(rounds(1, 1, 5));
        Rng::with_seed(seed()?).shuffle(&mut edits);
        edits.push(Edit::Member);
        deploy("shop", &[]).await?;
        for (count, edit) in (1..).zip(&edits) {
            let output = deploy("shop", &edits[..count]).await?;

            assert!(*edit == Edit::Dependency || output.contains("is as it was"), "after {edit:?}: {output}");
            if let (Edit::Member, Some(reused)) = (edit, self.reused) {
                assert!(output.contains(reused), "{output}");
            }
        }

        deploy("fresh", &edits).await?;
        let [cached, fresh] =
            [run_in_release(&dev, "shop", LISTING).await?, run_in_release(&dev, "fresh", LISTING).await?];
        let [cached_lines, fresh_lines] = [&cached, &fresh].map(|listing| BTreeSet::from_iter(listing.lines()));
        let differences = Vec::from_iter(cached_lines.symmetric_difference(&fresh_lines));
        assert!(differences.is_empty(), "after {edits:?}: {differences:#?}");
        assert!(!cached.contains("pnpm/store") && !cached.contains("pnpm-store"), "{cached}");
        dev.mark_passed();
        Ok(())
    }
}

fn label(edits: &[Edit]) -> String {
    format!("label{}", edits.iter().filter(|edit| **edit == Edit::Variable).count())
}

/// Installs a Python package manager next to the project, and lets it write the lock file.
fn lock(program: &str, project: &Path) -> Result<()> {
    let script =
        r#"[ -e ../tools ] || { python3 -m venv ../tools && ../tools/bin/pip install "$0"; }; ../tools/bin/"$0" lock"#;
    let output = Command::new("sh").args(["-c", script, program]).current_dir(project).output()?;
    ensure!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    Ok(())
}

#[tokio::test]
async fn cache_never_changes_a_workspace_of_npm() -> Result<()> {
    let reused = Some("the build of apps/web is reused");
    Shape { reused, ..Shape::workspace(&[("package-lock.json", "{}")], "*") }.edit_at_random().await
}

/// H7
#[tokio::test]
async fn cache_never_changes_a_workspace_of_pnpm() -> Result<()> {
    let files =
        &[("pnpm-workspace.yaml", "packages: [apps/*, packages/*]"), ("pnpm-lock.yaml", "lockfileVersion: '9.0'")];
    Shape::workspace(files, "workspace:*").edit_at_random().await
}

#[tokio::test]
async fn cache_never_changes_a_workspace_of_yarn() -> Result<()> {
    Shape::workspace(&[("yarn.lock", "# yarn lockfile v1\n")], "*").edit_at_random().await
}

#[tokio::test]
async fn cache_never_changes_a_package_of_pip() -> Result<()> {
    Shape::python(PACKAGE, None).edit_at_random().await
}

#[tokio::test]
async fn cache_never_changes_a_package_of_uv() -> Result<()> {
    Shape::python(PACKAGE, Some("uv")).edit_at_random().await
}

#[tokio::test]
async fn cache_never_changes_a_package_of_poetry() -> Result<()> {
    Shape::python(PACKAGE, Some("poetry")).edit_at_random().await
}

#[tokio::test]
async fn cache_never_changes_python_with_a_frontend() -> Result<()> {
    Shape { reused: Some("the build of frontend is reused"), ..Shape::python(FRONTEND, None) }.edit_at_random().await
}
