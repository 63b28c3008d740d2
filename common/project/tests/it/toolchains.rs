//! The tools that projects ask for, if the cluster fetches toolchains.

use common::api::runtimes::RuntimeView;
use common::manifest;
use common::time::Timestamp;
use common::toolchain::tools::TOOLS;
use project::{DetectedProject, Toolchains};

use crate::projects::{detect_with_toolchains, has_all};

const START: (&str, &str) = ("Procfile", "web: serve");

fn detect(files: &[(&str, &str)]) -> DetectedProject {
    detect_with_toolchains(files, &[], Toolchains::default())
}

/// The requests in a project's manifest, as `node 22, pnpm 10`.
fn tools_of(detected: &DetectedProject) -> String {
    let spec = manifest::parse(&detected.manifest).unwrap().spec;
    spec.tools().into_iter().map(|tool| format!("{} {}", tool.name, tool.wanted)).collect::<Vec<_>>().join(", ")
}

const PACKAGE: (&str, &str) = ("package.json", "{}");
const WEB: (&str, &str) =
    ("site.csproj", r#"<Project Sdk="Microsoft.NET.Sdk.Web"><TargetFramework>net8.0</TargetFramework>"#);
const CARGO: (&str, &str) = ("Cargo.toml", "[package]\nname = 'site'");
const GRADLE: (&str, &str) = ("build.gradle", "java { toolchain { languageVersion = JavaLanguageVersion.of(21) } }");

/// The files of projects, and the tools that they ask for.
#[rustfmt::skip]
const DECLARATIONS: &[(&[(&str, &str)], &str)] = &[
    (&[PACKAGE], "node latest"),
    (&[PACKAGE, (".nvmrc", "lts/iron\r\n")], "node 20"),
    (&[PACKAGE, ("mise.toml", "[tools]\nnode = { version = 'lts' }\npython = '3.12'")], "python 3.12, node latest"),
    (
        &[PACKAGE, ("mise.toml", "[tools]\nnode = '22'"), ("mise.lock", "[[tools.node]]\nversion = '22.3.0'")],
        "node 22.3.0",
    ),
    (&[("package.json", r#"{"devEngines": {"runtime": [{"name": "node", "version": "^24"}]}}"#)], "node ^24"),
    (&[("Gemfile", "ruby '~> 3.3.0' # comment")], "ruby ~> 3.3.0"),
    (&[("Gemfile", ""), ("Gemfile.lock", "RUBY VERSION\r\n   ruby 3.2.2p53\r\n")], "ruby 3.2"),
    (
        &[("Gemfile", ""), (".nvmrc", "22"), ("package.json", r#"{"scripts": {"build": "vite build"}}"#)],
        "node 22, ruby latest",
    ),
    (&[("pom.xml", "<java.version>1.8</java.version>")], "java 8, maven latest"),
    (&[("pom.xml", "<maven.compiler.release>19</maven.compiler.release>"), ("mvnw", "")], "java >=19"),
    (&[GRADLE], "java 21, gradle latest"),
    (&[GRADLE, (".sdkmanrc", "java=25.0.1-tem\ngradle=9.3.1")], "java 25.0.1, gradle 9.3.1"),
    (
        &[("build.gradle", ""), ("gradlew", ""), ("gradle/wrapper/gradle-wrapper.properties", "/gradle-8.2-bin.zip")],
        "java 17",
    ),
    (&[("build.gradle", "sourceCompatibility = 1.8")], "java 8, gradle 8"),
    (&[WEB], "dotnet 8"),
    (&[WEB, ("global.json", r#"{"sdk": {"version": "9.0.100"}}"#)], "dotnet 9.0.100"),
    (&[CARGO, ("rust-toolchain.toml", "[toolchain]\nchannel = '1.90'")], "rust 1.90"),
    (&[CARGO, ("rust-toolchain", "stable")], "rust latest"),
    (&[("mix.exs", r#"elixir: "~> 1.15""#)], "elixir ~> 1.15"),
    (&[("deno.json", "{}"), (".deno-version", "v2.5.1")], "deno 2.5.1"),
    (&[("requirements.txt", "django==4.2.1")], "python 3.11"),
    (&[("composer.json", r#"{"require": {"php": "^8.3", "ext-pdo_pgsql": "*"}}"#)], "php ^8.3"),
    (&[("composer.json", r#"{"config": {"platform": {"php": "7.2"}}}"#)], "php >=7.2"),
    (&[("index.php", ""), ("Dockerfile", "FROM php:8.3-fpm-alpine\n")], "php ^8.3"),
    (&[("composer.json", r#"{"require": {"ext-imagick": "*"}}"#)], ""),
];

#[test]
fn every_kind_of_declaration_is_read() {
    for (files, expected) in DECLARATIONS {
        assert_eq!(tools_of(&detect(&[files, &[START][..]].concat())), *expected, "{files:?}");
    }
}

#[test]
fn packages_in_the_lock_file_narrow_the_version_of_node() {
    let npm = concat!(
        r#"{"packages": {"a": {"engines": {"npm": ">=1", "node": "^20.19.0 || >=22.12.0"}}, "#,
        r#""b": {"engines": {"node": ">=22"}}}}"#,
    );
    let pnpm = "lockfileVersion: '9.0'\npackages:\n  a@1:\n    engines: {node: ^22.22.0 || ^24}\n";

    for (files, expected) in [
        (&[("package-lock.json", npm)][..], "node ^22.12 || ^24.0 || ^26.0"),
        (&[("pnpm-lock.yaml", pnpm)], "node ^22.22 || ^24.0, pnpm 9"),
        (&[("package-lock.json", npm), (".nvmrc", "20")], "node 20"),
        (&[("package-lock.json", r#"{"engines": {"node": ">= 0.8"}}"#)], "node latest"),
    ] {
        assert_eq!(tools_of(&detect(&[files, &[START, ("package.json", "{}")]].concat())), expected);
    }
}

#[test]
fn package_manager_is_found_without_a_lock_file_and_runs_the_scripts() {
    let berry = ("yarn.lock", "#\n__metadata:\n  version: 4\n");
    for (declaration, lock, tools, start) in [
        (r#""packageManager": "pnpm@11.1.0+sha512.a""#, None, "pnpm 11.1.0", "pnpm run start"),
        (
            r#""devEngines": {"packageManager": {"name": "pnpm", "version": "^12.31.0"}}"#,
            None,
            "pnpm ^12.31.0",
            "pnpm run start",
        ),
        (r#""engines": {"pnpm": ">=10"}"#, None, "pnpm >=10", "pnpm run start"),
        (r#""packageManager": "npm@10.9.0""#, None, "npm 10.9.0", "npm start"),
        (r#""private": true"#, Some(berry), "yarn 2", "yarn run start"),
    ] {
        let package = format!(r#"{{{declaration}, "scripts": {{"start": "node main.js", "build": "tsc"}}}}"#);
        let files: Vec<_> = lock.into_iter().chain([("package.json", &*package)]).collect();

        let detected = detect(&files);

        assert_eq!(tools_of(&detected), format!("node latest, {tools}"));
        has_all(&detected.manifest, &[start]);
        assert!(!detected.manifest.contains("npx"), "{}", detected.manifest);
    }

    let bun = detect(&[("package.json", r#"{"scripts": {"start": "bun app.js"}}"#)]);
    assert_eq!(tools_of(&bun), "node latest, bun latest");
}

#[test]
fn own_machine_is_preferred_while_its_version_fits_and_is_supported() {
    let toolchains =
        Toolchains { prefers_installed_at: Timestamp::parse("2026-12-30T00:00:00Z"), ..Toolchains::default() };
    for (installed, wanted, expected) in
        [("24.1.0", ">=20", ""), ("24.1.0", "22", "node 22"), ("20.20.2", ">=20", "node >=20")]
    {
        let runtimes =
            [RuntimeView { plugin: manifest::runtime::NODE.to_owned(), version: installed.to_owned(), nodes: 1 }];

        let detected = detect_with_toolchains(&[("server.js", ""), (".nvmrc", wanted)], &runtimes, toolchains);

        assert_eq!(tools_of(&detected), expected);
    }
}

#[test]
fn database_gets_the_version_of_its_image() {
    for (image, expected) in [
        ("postgres:16-alpine", Some(16)),
        ("pgvector/pgvector:pg17", Some(17)),
        ("postgres:9.6", Some(14)),
        ("postgres", None),
    ] {
        let compose =
            format!("services:\n  web: {{build: ., environment: {{DB_HOST: db}}}}\n  db: {{image: '{image}'}}\n");

        let detected = detect(&[("server.js", ""), ("compose.yml", &compose)]);

        let spec = manifest::parse(&detected.manifest).unwrap().spec;
        assert_eq!(spec.services[0].version, expected, "{image}");
    }
}

#[test]
fn every_tool_is_in_the_manual_and_in_the_message_about_unknown_ones() {
    let manual = include_str!("../../../../docs/applications/tools.md");
    let text = detect(&[("server.js", "")]).manifest.replace("    node:", "    cobol:");

    let message = manifest::parse(&text).unwrap_err()[0].message.clone();

    for tool in TOOLS {
        assert!(
            manual.contains(&format!("`{}`", tool.name)) && message.contains(tool.name),
            "{}: {message}",
            tool.name
        );
    }
}

#[test]
fn plan_has_the_exact_version_and_its_source() {
    let available = [("node".to_owned(), vec![vec![22, 11, 0], vec![22, 22, 3], vec![26, 10, 0], vec![27, 0, 0]])];
    let toolchains = Toolchains { available: &available, ..Toolchains::default() };
    for (wanted, expected) in [
        ("22", ".nvmrc: Node.js 22.22.3, for `22`"),
        ("22.11.0", ".nvmrc: Node.js 22.11.0"),
        ("22.3.0", ".nvmrc: Node.js 22.11.0, the nearest release to `22.3.0`"),
        ("19", ".nvmrc: Node.js `19`"),
    ] {
        let reasons = detect_with_toolchains(&[("server.js", ""), (".nvmrc", wanted)], &[], toolchains).reasons();

        assert!(reasons.iter().any(|reason| reason == expected), "{reasons:?}");
    }
}

#[test]
fn range_of_django_does_not_get_a_python_that_is_too_new() {
    let python_for = |files: &[(&str, &str)]| tools_of(&detect(&[files, &[START]].concat()));
    let unlimited = python_for(&[("requirements.txt", "Django")]);

    for (range, expected) in [
        (">=4.2,<5.0", "python 3.12"),
        (" >= 5.1, < 5.2", "python 3.13"),
        ("<=4.2.7", "python 3.11"),
        ("==4.2.*", "python 3.12"),
        ("~=5.1.0", "python 3.13"),
        ("~=5.1", &unlimited),
        (">= 4.2, != 5.0", &unlimited),
        ("<5; python_version < '3.10'", &unlimited),
    ] {
        assert_eq!(python_for(&[("requirements.txt", &format!("Django{range}"))]), expected, "{range}");
    }
    for (range, expected) in [("^4.2", "python 3.12"), ("~5.1", "python 3.13"), ("^4.2 || ^5", &unlimited)] {
        let project = format!("[tool.poetry.dependencies]\nDjango = '{range}'");
        assert_eq!(python_for(&[("pyproject.toml", &project)]), expected, "{range}");
    }
    assert_eq!(python_for(&[("requirements.txt", "-c limits.txt\nDjango"), ("limits.txt", "django<5")]), "python 3.12");
}

#[test]
fn locked_django_does_not_get_a_python_that_is_too_new() {
    let one = "[[package]]\nname = 'django'\nversion = '4.2.20'\n";
    let two = format!("{one}[[package]]\nname = 'django'\nversion = '5.1.9'\n");
    for (lock, expected) in [
        (("poetry.lock", one), "python 3.12"),
        (("uv.lock", &two), "python 3.13"),
        (("Pipfile.lock", r#"{"default": {"django": {"version": "==4.2.20"}}}"#), "python 3.12"),
    ] {
        assert_eq!(tools_of(&detect(&[lock, START])), expected, "{lock:?}");
    }
}

#[test]
fn translated_dockerfile_gets_the_yarn_of_its_base_image() {
    let tools = |dockerfile| tools_of(&detect(&[PACKAGE, ("Dockerfile", dockerfile)]));

    assert!(tools("FROM node:22\nRUN yarn\nCMD [\"yarn\", \"start\"]\n").contains("yarn 1"));
    assert!(!tools("FROM node:22\nCOPY yarn.lock .\nRUN npm ci\nCMD node server.js\n").contains("yarn"));
}
