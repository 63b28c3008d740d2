//! Of two candidates for the server, the plan takes the one with more evidence, or names both.

use super::{FLASK, Files, check};

const NODE_SERVER: &Files<'static> = &[
    ("package.json", r#"{"scripts": {"start": "node web.js"}, "dependencies": {"koa": "3", "pg": "8"}}"#),
    ("web.js", "new Pool({connectionString: process.env.DATABASE_URL})"),
];
const HELPER: (&str, &str) = ("requirements.txt", "segno");

#[test]
fn file_of_another_language_does_not_hide_a_node_server() {
    let others: [&Files<'_>; 4] = [
        &[HELPER],
        &[HELPER, ("main.py", "import segno")],
        &[HELPER, ("Procfile", "web: npm start")],
        &[("Gemfile", "gem 'fastlane'")],
    ];
    for files in others {
        check(
            &[NODE_SERVER, files].concat(),
            &["npm start", "is a PostgreSQL", "is not used, because", "!pip install"],
        );
    }
}

#[test]
fn procfile_with_two_languages_gets_the_packages_and_needs_of_both() {
    let files = [
        ("requirements.txt", "psycopg"),
        ("Procfile", "web: node web.js\nlabels: python labels.py"),
        ("labels.py", "os.environ['PRINTER_API_KEY']"),
    ];

    check(
        &[NODE_SERVER, &files].concat(),
        &["pip install", "npm install", "is a PostgreSQL", "PRINTER_API_KEY", "!no database is added"],
    );
}

#[test]
fn servers_in_two_languages_are_both_named() {
    let flask = [("requirements.txt", "flask"), ("app.py", FLASK)];
    let assets = ("package.json", r#"{"scripts": {"start": "node watch.js"}}"#);

    check(&[NODE_SERVER, &flask].concat(), &["gunicorn", "both app.py and package.json", "`web: npm start`"]);
    check(&[&flask[..], &[assets]].concat(), &["gunicorn", "!npm start"]);
}

#[test]
fn workspace_does_not_serve_only_its_manual() {
    let top = [
        ("pnpm-workspace.yaml", "packages: ['.', 'guide', 'api']"),
        ("package.json", r#"{"scripts": {"prod": "node src/web.js"}, "dependencies": {"koa": "3"}}"#),
        ("guide/package.json", r#"{"scripts": {"build": "astro build"}, "dependencies": {"astro": "5"}}"#),
    ];
    let api = ("api/package.json", r#"{"scripts": {"start": "node main.js"}}"#);

    check(&top, &["run prod", "`pm deploy guide`", "!guide/dist"]);
    check(&[&top[..], &[api]].concat(), &["guide/dist", "may have a server too", "`web: npm run prod`"]);
}
