//! What a build takes from the previous one (H7).

use super::{FLASK, check};

#[test]
fn next_gets_its_cache_without_the_responses_that_it_has_fetched() {
    let package = r#"{"scripts": {"build": "next build"}, "dependencies": {"next": "15"}}"#;

    check(
        &[("package.json", package)],
        &["restore_cache .next/cache", "rm -rf .next/cache/fetch-cache", "save_cache .next/cache"],
    );
}

#[test]
fn site_keeps_its_packages_for_the_next_build() {
    let package = r#"{"scripts": {"build": "vite build"}, "devDependencies": {"vite": "6"}}"#;

    check(&[("package.json", package), ("index.html", "")], &["save_cache node_modules", "!restore_cache"]);
}

#[test]
fn packages_without_a_lock_file_are_reused_for_a_day() {
    check(
        &[("package.json", r#"{"dependencies": {"express": "5"}}"#), (".npmrc", ""), ("server.js", "")],
        &["cached node_modules package-lock.json package.json .npmrc --daily --"],
    );
    check(
        &[("composer.json", r#"{"require": {"slim/slim": "^4"}}"#), ("index.php", "")],
        &["cached vendor composer.lock composer.json --daily --"],
    );
    check(&[("Gemfile", "gem 'rack'\n"), ("config.ru", "")], &["cached vendor/bundle Gemfile.lock Gemfile --daily --"]);
    check(
        &[("pyproject.toml", "[project]\ndependencies = [\"flask\"]\n"), ("app.py", FLASK)],
        &["cached .venv pyproject.toml --daily --"],
    );
}

#[test]
fn requirements_count_as_a_lock_file_if_each_has_an_exact_version() {
    for (requirements, expected) in [
        ("# Pinned.\r\nflask==3.1.0 \\\r\n  --hash=sha256:0a\r\n", "!--daily"),
        ("flask==3.*\n", "--daily"),
        ("flask==3.1.0\nrich; os_name == 'posix'\n", "--daily"),
    ] {
        check(&[("requirements.txt", requirements), ("app.py", FLASK)], &["cached .venv", expected]);
    }
}

#[test]
fn packages_from_the_projects_own_files_are_installed_every_time() {
    check(&[("package.json", r#"{"dependencies": {"shared": "file:shared"}}"#), ("server.js", "")], &["!cached"]);
    check(&[("Gemfile", "gem 'shared', path: 'shared'\n"), ("config.ru", "")], &["!cached"]);

    let composer = r#"{"require": {"a/shared": "*"}, "repositories": [{"type": "path", "url": "shared"}]}"#;
    check(&[("composer.json", composer), ("index.php", "")], &["!cached"]);
}

#[test]
fn bundler_gets_its_cache_although_its_packages_are_installed_every_time() {
    let local = r#"{"scripts": {"build": "next build"}, "dependencies": {"next": "15", "shared": "file:shared.tgz"}}"#;

    check(&[("package.json", local)], &["!cached", "restore_cache .next/cache", "save_cache .next/cache"]);
}

const WORKSPACE: (&str, &str) = ("package.json", r#"{"workspaces": ["apps/*", "packages/*"]}"#);
const LOCK: (&str, &str) = ("package-lock.json", "{}");
const WEB: (&str, &str) =
    ("apps/web/package.json", r#"{"scripts": {"build": "next build"}, "dependencies": {"next": "15", "db": "*"}}"#);

/// H7
#[test]
fn workspace_reuses_its_packages_and_its_builds_but_runs_the_install_scripts_of_its_members() {
    let library = r#"{"name": "db", "bin": "./seed.js", "scripts": {"postinstall": "node generate.js"}}"#;

    check(
        &[
            WORKSPACE,
            LOCK,
            WEB,
            ("packages/db/package.json", library),
            ("packages/db/seed.js", ""),
            ("apps/web/.npmrc", ""),
            ("prisma/schema.prisma", ""),
        ],
        &[
            "cached --workspace package-lock.json package.json apps/web/.npmrc packages/db/seed.js prisma/schema.prisma \
             --ignore-other-files --",
            " != true ] || (cd ./packages/db && env NODE_ENV=development npm run postinstall)",
            "restore_cache .next/cache",
            "cached --observed -- npm run build",
        ],
    );
}

#[test]
fn workspace_is_installed_every_time_if_the_installation_copies_or_builds_a_member() {
    let libraries = [
        r#"{"dependenciesMeta": {"shared": {"injected": true}}}"#,
        r#"{"bin": {"seed": "dist/seed.js"}, "scripts": {"prepare": "tsc"}}"#,
        r#"{"dependencies": {"other": "file:../../libs/other"}}"#,
    ];
    for library in libraries {
        check(&[WORKSPACE, LOCK, WEB, ("packages/db/package.json", library)], &["!cached --workspace"]);
    }

    let unknown_members = ("package.json", r#"{"workspaces": ["apps/*", "{packages,tools}/*"]}"#);
    check(&[unknown_members, LOCK, WEB], &["!cached --workspace"]);
}

#[test]
fn yarn_does_not_serve_an_old_copy_of_a_local_package() {
    for package in [r#"{"dependencies": {"shared": "file:shared"}}"#, r#"{"dependencies": {"shared": "./shared"}}"#] {
        check(&[("package.json", package), ("yarn.lock", ""), ("server.js", "")], &["!cached"]);
    }
}

#[test]
fn frontend_is_observed_and_a_whole_project_is_not() {
    let package = r#"{"scripts": {"build": "vite build"}, "devDependencies": {"vite": "6"}}"#;

    check(
        &[("requirements.txt", "flask"), ("app.py", FLASK), ("frontend/package.json", package)],
        &["cached --observed -- npm run build"],
    );
    check(&[("package.json", package), ("index.html", "")], &["!--observed"]);
}

#[test]
fn python_package_reuses_its_dependencies_and_installs_its_own_code_again() {
    let project = ("pyproject.toml", "[project]\nname = 'shop'\ndependencies = ['flask']\n[build-system]\n");
    let lock = "[[package]]\r\nname = \"shop\"\r\nversion = \"1\"\r\nsource = { editable = \".\" }\r\n";
    let requirements = [("requirements.txt", "-r base.txt\n"), ("base.txt", "flask==3.1.0\n./lib\n")];

    check(
        &[project, ("app.py", FLASK)],
        &["cached .venv pyproject.toml --daily --ignore-other-files --", " != true ] || .venv/bin/pip install . ||"],
    );
    check(
        &[project, ("uv.lock", lock), ("app.py", FLASK)],
        &["cached .venv uv.lock --", "--python .venv --inexact --reinstall-package shop ||"],
    );
    check(
        &[requirements[0], requirements[1], ("lib/setup.py", ""), ("app.py", FLASK)],
        &["base.txt lib/setup.py --daily", " != true ] || .venv/bin/pip install -r requirements.txt ||"],
    );
}

#[test]
fn python_packages_are_compiled_once_instead_of_at_each_start() {
    let project = ("pyproject.toml", "[project]\nname = 'shop'\ndependencies = ['flask']\n");
    let lock = "[[package]]\nname = \"shop\"\nsource = { editable = \".\" }\n";

    check(
        &[project, ("uv.lock", lock), ("app.py", FLASK)],
        &["--no-dev --compile-bytecode", " != true ] || .venv/bin/uv sync --frozen --no-dev --python"],
    );
    check(&[project, ("poetry.lock", ""), ("app.py", FLASK)], &["--no-root --compile"]);
}

#[test]
fn cache_of_a_bundler_depends_on_patches_and_on_the_list_of_browsers() {
    let package = r#"{"scripts": {"build": "react-scripts build"}, "dependencies": {"react-scripts": "5"}}"#;

    check(
        &[("package.json", package), (".browserslistrc", ""), ("patches/react.patch", "")],
        &["restore_cache node_modules/.cache/babel-loader .browserslistrc patches/react.patch"],
    );
}

#[test]
fn sprockets_gets_no_cache_if_an_asset_is_a_template() {
    for (asset, expected) in [
        ("app/assets/javascripts/api.js", "restore_cache tmp/cache/assets"),
        ("app/assets/javascripts/api.js.erb", "!restore_cache"),
    ] {
        let files = [
            ("Gemfile", "gem 'rails'\ngem 'sprockets-rails'\n"),
            ("config.ru", ""),
            ("bin/rails", ""),
            ("config/application.rb", ""),
            ("app/views/pages/index.html.erb", ""),
            (asset, ""),
        ];

        check(&files, &["assets:precompile", expected]);
    }
}

#[test]
fn translated_dockerfile_reuses_a_plain_installation() {
    let translate = |package, commands: &str, expected| {
        let dockerfile = format!("FROM node:22\nWORKDIR /app\nCOPY . .\n{commands}\nCMD node server.js\n");
        check(&[("package.json", package), ("package-lock.json", "{}"), ("Dockerfile", &dockerfile)], &[expected]);
    };

    translate("{}", "RUN npm ci --omit=dev", "cached node_modules package-lock.json package.json --check-other-files");
    translate("{}", "RUN npm ci && npm test", "!cached");
    translate("{}", "RUN npm install left-pad\nRUN npm install", "!cached");
    translate("{}", "RUN yarn", "!cached");
    translate(r#"{"scripts": {"postinstall": "tsc"}}"#, "RUN npm ci", "!cached");
}

#[test]
fn translated_dockerfile_does_not_keep_what_an_installation_has_made_from_the_project() {
    let dockerfile = ("Dockerfile", "FROM node:22\nWORKDIR /app\nCOPY . .\nRUN npm ci\nCMD node server.js\n");
    let local = ("package.json", r#"{"dependencies": {"shared": "file:shared"}}"#);

    check(&[dockerfile, LOCK, ("package.json", "{}"), ("prisma/schema.prisma", "")], &["npm ci", "!cached"]);
    check(&[dockerfile, LOCK, local], &["npm ci", "!cached"]);
}

#[test]
fn addon_of_the_project_is_compiled_in_every_build() {
    check(&[("package.json", "{}"), LOCK, ("binding.gyp", "{}"), ("server.js", "")], &["!cached"]);
}

#[test]
fn local_requirement_is_installed_again_however_its_path_is_written() {
    let again = " != true ] || .venv/bin/pip install";
    for line in ["libs/shared", "shared-1.0-py3-none-any.whl", "--find-links wheels", "-f wheels/"] {
        check(&[("requirements.txt", &format!("flask==3.1.0\n{line}\n")), ("app.py", FLASK)], &[again]);
    }

    let remote = "flask==3.1.0\n--find-links https://example.com/wheels\nhttps://example.com/shared.whl\n";
    check(&[("requirements.txt", remote), ("app.py", FLASK)], &[&format!("!{again}")]);
}

#[test]
fn translated_dockerfile_reuses_its_requirements() {
    let translate = |commands: &str, expected| {
        let dockerfile = format!("FROM python:3.13\nWORKDIR /app\nCOPY . .\n{commands}\nCMD python app.py\n");
        check(&[("requirements.txt", "flask==3.1.0"), ("Dockerfile", &dockerfile)], &[expected]);
    };

    translate("RUN pip install --no-cache-dir -r requirements.txt", "cached .venv requirements.txt --");
    translate("RUN pip install --no-deps -r requirements.txt", "!cached");
}
