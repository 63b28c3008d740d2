//! The advice for the output of a failed start.

use common::diagnosis::{Failed, diagnose, fixed_port, page_links, variables_to_set};

fn advice(output: &str, services: &[&str]) -> Option<String> {
    let services: Vec<String> = services.iter().map(|service| format!("paasmaker.service.{service}")).collect();
    diagnose(&Failed { application: "shop", services: &services, output })
}

/// C2
#[test]
fn users_are_asked_for_missing_variables_but_not_for_the_url_of_a_database() {
    let missing = |name: &str| variables_to_set(&format!("Error: {name} is not set"));

    assert_eq!(missing("MAIL_FROM"), ["MAIL_FROM"]);
    assert!(missing("DATABASE_URL").is_empty());
}

#[test]
fn each_usual_failure_has_one_step() {
    let cases = [
        ("    raise KeyError(key) from None\nKeyError: 'STRIPE_KEY'", "`pm env set shop STRIPE_KEY`"),
        ("  File \"<frozen os>\", line 679, in __getitem__\nKeyError: 'MAIL_FROM'", "`pm env set shop MAIL_FROM`"),
        ("ImproperlyConfigured: Set the SECRET_KEY environment variable", "SECRET_KEY --generate`"),
        (
            "2 validation errors for Settings\napi_key\n  Field required\nregion\n  Field required",
            "shop API_KEY REGION`",
        ),
        ("Error: DATABASE_URL is not set", "`pm service create shop postgres --plugin postgres`"),
        ("Error: connect ECONNREFUSED 127.0.0.1:27017", "--plugin mongodb`, and let the application read"),
        ("Error: connect ECONNREFUSED 127.0.0.1:5433", "--plugin postgres`"),
        ("(2003, \"Can't connect to MySQL server on 'localhost' ([Errno 111]", "--plugin mysql`"),
        ("error: relation \"users\" does not exist", "`users` does not exist: create the tables once"),
        ("django.db.utils.OperationalError: no such table: shop_item", "makemigrations"),
        ("Invalid HTTP_HOST header: 'shop.example.com'", "ALLOWED_HOSTS = [\"shop.example.com\"]"),
        ("Blocked hosts: shop.example.com", "config.hosts << \"shop.example.com\""),
        ("ModuleNotFoundError: No module named 'distutils'", "3.11"),
        ("Error: Cannot find module 'dotenv'", "--save-prod dotenv`"),
        (
            "request to https://npm.example.com/a/-/a-1.tgz failed, reason: getaddrinfo ENOTFOUND",
            "REPLACE_REGISTRY_HOST=always`",
        ),
        ("RuntimeError: Either 'SQL_URI' or 'SQL_BINDS' must be set.", "shop SQL_URI`"),
        ("ModuleNotFoundError: No module named 'jwt'", "add `PyJWT`"),
        ("/app/src/a.ts:19:11: ERROR: Expected", "fix src/a.ts:19"),
        ("./app/a.ts:4:10\nType error: Module", "fix app/a.ts:4"),
    ];

    for (output, expected) in cases {
        let hint = advice(output, &[]).unwrap_or_default();
        assert!(hint.contains(expected), "{output}: {hint}");
    }
}

#[test]
fn a_database_that_exists_is_not_created_again() {
    let hint = advice("connect ECONNREFUSED ::1:5432", &["postgres"]).unwrap();
    assert!(hint.contains("DATABASE_URL") && !hint.contains("create"), "{hint}");
}

#[test]
fn doubtful_output_gets_no_advice() {
    for output in [
        "KeyError: 'NAME'",
        "connect ECONNREFUSED 127.0.0.1:9200",
        "connect ECONNREFUSED 10.0.0.5:5432",
        "column \"age\" of relation \"users\" does not exist",
        "Error: Cannot find module './routes/Users'",
    ] {
        assert_eq!(advice(output, &[]), None, "{output}");
    }
}

#[test]
fn only_a_port_that_the_program_wants_is_fixed() {
    assert_eq!(fixed_port("listen EADDRINUSE: address already in use :::3000"), Some(3000));
    assert_eq!(fixed_port("connect ECONNREFUSED 127.0.0.1:5432"), None);
}

#[test]
fn page_needs_its_style_sheets_and_scripts() {
    let links = page_links(
        r#"<BASE href=/shop/><link href='a.css?v=1&amp;w=2' rel="stylesheet"><link rel=icon href=icon.png>
        <!-- <script src="old.js"></script> --><script>write('<link rel=stylesheet href=late.css>')</script>
        <SCRIPT data-src="lazy.js" SRC = b.js></SCRIPT><link rel=modulepreload href=b.js>"#,
    );

    assert_eq!(links.base.as_deref(), Some("/shop/"));
    assert_eq!(links.files, ["a.css?v=1&w=2", "b.js"]);
}

#[test]
fn missing_header_leads_to_the_aptfile() {
    let missing = |start: &str| advice(&format!("{start}.h: No such file or directory"), &[]);

    let hint = missing("scan.c:3:10: fatal error: sane/sane").unwrap();

    assert!(hint.contains("`sane/sane.h`") && hint.contains("Aptfile"));
    assert_eq!(missing("old.c:1:1: fatal error: longintrepr"), None);
    assert_eq!(missing("fatal error: other\ncat: notes"), None);
}

#[test]
fn advice_for_a_missing_table_allows_for_a_release_command() {
    let hint = advice("no such table: orders", &[]).unwrap();

    assert!(hint.contains("if a release command should have created them"));
}
