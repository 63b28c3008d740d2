//! The hosts, packages and extensions that a project needs in production, but that none of its files declares.

use project::ExistingApplication;
use project::pins::PlanRecord;

use super::{assert_has, check, django, plan_for};

const RAILS: (&str, &str) = ("bin/rails", "");

#[test]
fn rails_accepts_its_hostname_and_writes_it_into_links() {
    let settings = "config.hosts.concat(ENV.fetch('APPLICATION_HOSTS', 'localhost').split(','))
config.action_mailer.default_url_options = { host: ENV.fetch('APP_HOST', 'localhost') }
";
    let files = [RAILS, ("Gemfile", ""), ("config/environments/production.rb", settings)];

    check(&files, &["APPLICATION_HOSTS is `${{app.hostname}}`", "APP_HOST is `${{app.hostname}}`"]);
}

#[test]
fn rails_gets_its_locked_javascript_packages_without_a_build_script() {
    let package = ("package.json", r#"{"dependencies": {"daisyui": "4"}}"#);
    let unlocked = [RAILS, ("Gemfile", ""), ("app/assets/site.css", ""), package];
    let locked = [&unlocked[..], &[("package-lock.json", "{}")]].concat();

    check(&locked, &["`npm install"]);
    check(&unlocked, &["!`npm"]);
}

#[test]
fn package_for_postgis_names_the_extension() {
    let files = [
        RAILS,
        ("Gemfile", "gem 'pg'\ngem 'activerecord-postgis-adapter'\n"),
        ("config/database.yml", "production:\n  adapter: postgis\n"),
    ];

    check(&files, &["extensions: [postgis]", "`db` has the extension `postgis`", "!--extension"]);

    let advice = " db --extension postgis` adds it";
    // Upgrade from format 7: its pacemakers refuse the extensions of a suggested service.
    let format_7 = ExistingApplication { record: PlanRecord::Format7, ..ExistingApplication::default() };
    assert_has(&plan_for(&files, &format_7), &[advice, "!extensions: ["]);

    let mut existing = ExistingApplication::default();
    existing.services.insert("paasmaker.service.postgres".to_owned(), "db".to_owned());
    assert_has(&plan_for(&files, &existing), &[advice, "!extensions: ["]);

    existing.extensions.insert("postgis".to_owned());
    assert_has(&plan_for(&files, &existing), &["!--extension"]);
}

#[test]
fn address_on_a_developers_machine_is_not_copied_from_the_example() {
    let files = [
        ("package.json", "{}"),
        ("server.js", "use(process.env.PRINTER, process.env.BUCKETS, process.env.RATES)"),
        (".env.example", "PRINTER=http://printer:3000\nBUCKETS=http://files.shop.test\nRATES=https://rates.shop.org\n"),
    ];

    check(&files, &["are used for RATES\n", "may need BUCKETS, PRINTER"]);
}

#[test]
fn variable_that_fills_allowed_hosts_gets_the_hostname() {
    let settings = "ALLOWED_HOSTS = os.environ.get('HOST_NAME', '').split(',')\n";

    check(&django("django\n", settings), &["HOST_NAME is `${{app.hostname}}`"]);
}

#[test]
fn own_domain_with_a_local_sample_gets_the_hostname() {
    let files = [
        ("package.json", "{}"),
        ("server.js", "use(process.env.DEFAULT_DOMAIN, process.env.MAIL_DOMAIN)"),
        (".env.example", "DEFAULT_DOMAIN=localhost:3000\nMAIL_DOMAIN=localhost\n"),
    ];

    check(&files, &["DEFAULT_DOMAIN is `${{app.hostname}}`", "!MAIL_DOMAIN is"]);
}

#[test]
fn committed_packages_in_another_directory_need_no_composer() {
    let composer = r#"{"require": {"a/b": "1"}, "config": {"vendor-dir": "system/vendor/"}}"#;
    let files = [("index.php", ""), ("composer.json", composer), ("system/vendor/autoload.php", "")];

    check(&files, &["the committed packages are used as they are", "!composer install"]);
}
