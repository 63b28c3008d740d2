//! Frameworks, site generators, package managers and versions of languages.

use common::api::runtimes::RuntimeView;
use common::manifest;

use crate::projects::{detect_on, has_all, launch_command, render};

#[test]
fn applications_are_found_in_packages_and_factories() {
    let factory = "def create_app():\n    return Flask(__name__)\n";
    for (file, text, expected) in [
        ("wsgi.py", "from shop import app  # noqa", "$PORT wsgi:app"),
        ("flaskr/__init__.py", factory, "flaskr:create_app()"),
        ("src/shop/app.py", factory, "--pythonpath src"),
        ("app/main.py", "app: FastAPI = FastAPI()", "uvicorn app.main:app"),
        ("main.py", "def create_app():\n  return FastAPI()", "--factory"),
    ] {
        has_all(&launch_command(&[("requirements.txt", ""), (file, text)]), &[expected]);
    }
}

#[test]
fn generated_sites_are_built_and_not_served_by_their_tools() {
    let package =
        |tool: &str, scripts: &str| format!(r#"{{"devDependencies": {{"{tool}": "1"}}, "scripts": {{{scripts}}}}}"#);
    let eleventy = package("@11ty/eleventy", r#""start": "npx @11ty/eleventy --serve""#);
    let vitepress = package("vitepress", r#""docs:build": "vitepress build docs""#);
    for (file, text, build, root) in [
        ("package.json", &*eleventy, "npx eleventy", "_site"),
        ("package.json", &vitepress, "vitepress build docs/", "docs/.vitepress/dist"),
        ("mkdocs.yml", "theme: material", "mkdocs-material", "site"),
        ("hugo.toml", "", "hugo --minify", "public"),
        ("netlify.toml", "[build]\ncommand = 'make'\npublish = 'out/'", "make", "out"),
    ] {
        has_all(&render(&[(file, text)]), &[build, &format!("document_root: \"{root}\"")]);
    }
}

#[test]
fn compiled_languages_run_what_they_build() {
    for (file, text, expected) in [
        ("Cargo.toml", "[package]\nname = 'a'\n[[bin]]\nname = 'b'", "exec bin/b"),
        ("mix.exs", "{:phoenix, \"~> 1.7\"}", "mix phx.server"),
        ("web/Shop.csproj", "<Project Sdk=\"Microsoft.NET.Sdk.Web\">", "dotnet Shop.dll"),
        ("deno.json", r#"{"tasks": {"start": "deno run a.ts"}}"#, "deno task start"),
    ] {
        has_all(&launch_command(&[(file, text)]), &[expected]);
    }
}

#[test]
fn package_managers_follow_their_lock_files() {
    let plain = r#"{"scripts": {"start": "node a.js"}, "devDependencies": {"tsx": "4"}}"#;
    let pinned = concat!(
        r#"{"packageManager": "pnpm@9.1.0+sha512.ab", "scripts": {"prod": "pnpm go", "go": "tsx a.ts"}, "#,
        r#""devDependencies": {"tsx": "4"}}"#,
    );
    for (lock, expected) in [
        (("pnpm-lock.yaml", "lockfileVersion: '6.0'"), "pnpm@8 prune --prod"),
        (("yarn.lock", "#\n__metadata:\n  version: 8\n"), "cli-dist@4 -- yarn install --immutable"),
        (("bun.lock", ""), "bun@1 install"),
    ] {
        has_all(&render(&[("package.json", plain), lock]), &[expected]);
    }

    let text = render(&[("package.json", pinned), ("package-lock.json", ""), ("pnpm-lock.yaml", "")]);

    has_all(&text, &["pnpm@9.1.0 install", "--prefix .pnpm", "npm run prod"]);
    assert!(!text.contains("prune"), "the application needs tsx: {text}");
}

#[test]
fn newest_available_version_that_the_project_allows_is_used() {
    let runtimes = ["18", "18.19", "18.19.1", "20", "20.20", "20.20.2", "latest"].map(|version| RuntimeView {
        plugin: manifest::runtime::NODE.to_owned(),
        version: version.to_owned(),
        nodes: 1,
    });
    let version_for = |pinned: &str, range: &str| {
        let package = format!(r#"{{"scripts": {{"start": "x"}}, "engines": {{"node": "{range}"}}}}"#);
        match detect_on(&[("package.json", &package), (".nvmrc", pinned)], &runtimes) {
            Ok(project) => [project.reasons(), project.notices()].concat().join("\n"),
            Err(reason) => reason.to_string(),
        }
    };

    has_all(&version_for("", "20.x || 22.x"), &["version 20"]);
    has_all(&version_for("", ">=16 <20"), &["version 18"]);
    has_all(&version_for("v18.2.0", ">=18"), &["version 18"]);
    has_all(&version_for("lts/*", "*"), &["version 20"]);
    has_all(&version_for("22", ">=18"), &["version 20", ".nvmrc asks for node 22"]);
    for range in ["^22.12", ">=22.12.0", "21.x || 22.x", ">=21 <=22", "22.3.0"] {
        has_all(&version_for("", range), &["version 22"]);
    }
    has_all(&version_for("", "8.x"), &["have 20.20.2, 18.19.1", "mise install node@8"]);
}

#[test]
fn leftover_files_and_tools_do_not_replace_the_program() {
    let package = r#"{"main": "server.js", "devDependencies": {"vitepress": "1"}}"#;
    let node = [("package.json", package), ("server.js", ""), ("netlify.toml", "[build]\npublish = '.'")];
    let aiohttp = "def create_app():\n  pass\napp = create_app()\nweb.run_app(app)";
    let python = [("requirements.txt", ""), ("app.py", aiohttp), ("config.toml", "databaseUrl = 'x'")];

    has_all(&launch_command(&node), &["node server.js"]);
    has_all(&launch_command(&python), &["python app.py"]);
}

#[test]
fn pear_and_pecl_become_debian_packages_whose_layer_is_not_moved() {
    let service = "www: {type: php, requirements: [phpredis, pear/Mail_Mime]}";

    let text = render(&[("dotcloud.yml", service), ("index.php", "")]);

    has_all(&text, &["php-redis", "php-mail-mime", "|.pm-apt|"]);
    assert!(!text.contains("composer"), "{text}");
}
