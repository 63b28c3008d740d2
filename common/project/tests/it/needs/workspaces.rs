//! A workspace is one build, in which each application is a type.

use project::needs_workspace;

use super::{Files, assert_has, check, plan_for};

const WORKSPACE: &Files<'static> = &[
    ("package.json", r#"{"workspaces": ["apps/*", "packages/**", "!apps/old"], "scripts": {"build": "turbo build"}}"#),
    (".env.example", "REGION=north"),
    (
        "apps/web/package.json",
        r#"{"name": "web", "scripts": {"build": "vite build"}, "devDependencies": {"vite": "8", "api": "*"}}"#,
    ),
    ("apps/web/index.html", ""),
    (
        "apps/api/package.json",
        r#"{"name": "api", "scripts": {"build": "tsc", "start": "node dist"}, "dependencies": {"store": "*"}}"#,
    ),
    ("apps/api/main.ts", "sign(process.env.JWT_SECRET, process.env.REGION)"),
    (
        "apps/worker/package.json",
        r#"{"name": "worker", "scripts": {"start": "node main.js"}, "dependencies": {"ms": "*"}}"#,
    ),
    ("apps/old/package.json", r#"{"name": "old", "scripts": {"start": "node old.js"}}"#),
    (
        "packages/store/package.json",
        concat!(
            r#"{"name": "store", "main": "index.js", "scripts": {"build": "tsc"}, "#,
            r#""dependencies": {"pg": "8", "node-pg-migrate": "8"}}"#,
        ),
    ),
    ("packages/store/index.js", "new Pool({connectionString: process.env.DATABASE_URL})"),
    ("packages/store/migrations/1.js", ""),
    ("packages/unused/package.json", r#"{"name": "unused", "main": "index.js", "scripts": {"build": "tsc"}}"#),
    ("packages/unused/index.js", ""),
];

/// D2
#[test]
fn applications_become_types_and_libraries_do_not() {
    check(
        WORKSPACE,
        &[
            "the files in `apps/web/dist` are served",
            "apps/api/package.json: `api` runs `npm start`",
            "directory: \"apps/api\"",
            "name: worker   # apps/worker/package.json\n    standalone: true",
            "!name: store",
            "!name: old",
            "!packages/unused",
            "packages/store/package.json: `db` is a PostgreSQL",
            "(cd ./packages/store; PATH=$PWD/node_modules/.bin:$PATH; npx node-pg-migrate up",
            "generate JWT_SECRET",
            "REGION: \"north\"",
        ],
    );
}

/// D2
#[test]
fn workspaces_of_pnpm_and_yarn_are_one_build_too() {
    let api = r#"{"name": "api", "scripts": {"start": "node dist"}, "dependencies": {"store": "workspace:*"}}"#;
    let members = [
        ("apps/api/package.json", api),
        ("packages/store/package.json", r#"{"name": "store", "main": "index.js", "scripts": {"build": "tsc"}}"#),
    ];
    let pnpm = [
        ("package.json", "{}"),
        ("pnpm-workspace.yaml", "packages:\n  - 'apps/*'\n  - packages/*\n"),
        ("pnpm-lock.yaml", "lockfileVersion: '9.0'"),
    ];
    let yarn = [("package.json", r#"{"workspaces": {"packages": ["apps/*", "packages/*"]}}"#), ("yarn.lock", "")];

    for (top, program) in [(&pnpm[..], "pnpm"), (&yarn, "yarn")] {
        let install = format!("NODE_ENV=development npx --yes {program}");
        check(
            &[top, &members].concat(),
            &[&install, "directory: \"apps/api\"", "packages/store/package.json: `", "!name: store"],
        );
    }
}

#[test]
fn members_are_built_after_those_that_they_use() {
    let plan = plan_for(WORKSPACE, &project::ExistingApplication::default());

    let builds = ["packages/store", "apps/api", "apps/web"]
        .map(|member| plan.find(&format!("{member}/package.json: `npm run build`")).unwrap());

    assert!(builds.is_sorted(), "{plan}");
    assert_has(&plan, &["!\npackage.json: `npm run build`"]);
}

#[test]
fn only_a_member_that_uses_others_needs_its_workspace() {
    let read = |path: &str| WORKSPACE.iter().find(|(file, _)| *file == path).map(|(_, text)| (*text).to_owned());
    let paths = WORKSPACE.iter().map(|(path, _)| (*path).to_owned()).collect();

    let needs = ["apps/api", "apps/worker", "apps/old"].map(|member| needs_workspace(&paths, &read, member));

    assert_eq!(needs, [true, false, false]);
}

#[test]
fn top_that_starts_one_member_is_the_application() {
    let top = ("package.json", r#"{"workspaces": ["apps/*"], "scripts": {"start": "npm start -w api"}}"#);

    check(&[WORKSPACE, &[top]].concat(), &["\npackage.json: `web` runs `npm start`", "!name: api"]);
}

#[test]
fn members_keep_their_own_values_of_a_variable() {
    let package = r#"{"scripts": {"start": "node main.js"}}"#;
    let mut files = vec![("package.json", r#"{"workspaces": ["*"]}"#)];
    files.extend([
        ("api/package.json", package),
        ("api/main.js", "process.env.TITLE"),
        ("api/.env.example", "TITLE=first"),
    ]);
    files.extend([
        ("web/package.json", package),
        ("web/main.js", "process.env.TITLE"),
        ("web/.env.example", "TITLE=second"),
    ]);

    check(&files, &["\n    TITLE: \"first\"", "\n      TITLE: \"second\""]);
}

#[test]
fn members_of_uv_become_types() {
    let files = [
        ("pyproject.toml", "[tool.uv.workspace]\nmembers = ['apps/*', 'packages/*']\nexclude = ['apps/old']"),
        ("uv.lock", ""),
        ("main.py", "print('hello')"),
        ("apps/api/pyproject.toml", "[project]\ndependencies = ['fastapi', 'psycopg']"),
        ("apps/api/src/api/main.py", "app = FastAPI()\nos.environ['DATABASE_URL']"),
        ("apps/mail-worker/pyproject.toml", "[project.scripts]\nsend = 'mail:main'"),
        ("apps/old/pyproject.toml", ""),
        ("apps/old/app.py", super::FLASK),
        ("packages/words/pyproject.toml", ""),
        ("packages/words/main.py", ""),
    ];

    check(
        &files,
        &[
            "--all-packages",
            "`api` runs `uvicorn api.main:app",
            "`mail-worker` runs `send`",
            "`db` is a PostgreSQL",
            "!name: old",
            "!name: words",
            "!name: web",
        ],
    );
}

/// D3
#[test]
fn javascript_in_a_subdirectory_of_a_python_project_is_built() {
    let package = r#"{"scripts": {"build": "vite build"}}"#;
    let files = [
        ("requirements.txt", "flask"),
        ("app.py", super::FLASK),
        ("frontend/package.json", package),
        ("docs/ui/package.json", package),
    ];

    check(&files, &["frontend/package.json: its script `build`", "!could not build", "!docs/ui"]);
}

/// D11
#[test]
fn nx_without_scripts_is_refused() {
    let files = [("nx.json", "{}"), ("package.json", r#"{"dependencies": {"next": "16"}}"#)];

    let refusal =
        crate::projects::detect_with(&files, &[], project::Approach::Best, &project::ExistingApplication::default())
            .unwrap_err();

    assert_has(&refusal.to_string(), &["add the scripts `build` and `start`"]);
}

#[test]
fn site_gets_the_address_of_the_server_next_to_it() {
    let files = [
        ("apps/web/.env.schema", "# @defaultRequired=true\nVITE_SERVER_URL="),
        ("apps/api/.env.schema", "# @defaultRequired=true\nCORS_ORIGIN="),
    ];

    check(&[WORKSPACE, &files].concat(), &["VITE_SERVER_URL is `${{types.api.url}}`", "CORS_ORIGIN is `${{app.url}}`"]);
}
