//! Tests with `.htaccess` files as applications write them, and with Apache's decisions.

use http::header::USER_AGENT;
use http::{HeaderMap, Method, Uri};

use super::super::Site;
use super::*;

/// Whether a visitor from `10.1.2.3` may access the file `name` in nested directories with these `.htaccess` files.
fn gets(name: &str, texts: &[&str]) -> bool {
    allows_with(&Method::GET, name, texts)
}

fn allows_with(method: &Method, name: &str, texts: &[&str]) -> bool {
    let headers = HeaderMap::from_iter([(USER_AGENT, "BadBot/1".parse().unwrap())]);
    let visitor =
        Visitor { address: "10.1.2.3".parse().unwrap(), method, uri: &Uri::from_static("/x"), headers: &headers };
    let files: Vec<_> = texts.iter().map(|text| Htaccess::parse(text)).collect();
    admits(&files.iter(), name, visitor)
}

#[test]
fn a_denied_directory_is_denied_in_every_spelling() {
    for text in [
        "Require all denied",
        "require ALL Denied\r\n",
        "deny from all",
        "Order Deny,Allow\nDeny from all",
        "order allow,deny",
        "Order allow,deny\nDeny from all\nAllow from all",
        "<IfModule mod_authz_core.c>\n\tRequire all denied\n</IfModule>\n<IfModule !mod_authz_core.c>\n\
         \tDeny from all\n</IfModule>",
        "<IfModule !mod_access_compat.c>\nRequire all denied\n</IfModule>\n<IfModule mod_access_compat.c>\n\
         Deny from all\n</IfModule>",
        "<IfVersion < 2.4>\nDeny from all\n</IfVersion>\n<IfVersion >= 2.4>\nRequire all denied\n</IfVersion>",
        "Require \\\nall denied",
        "<Files *>\nRequire all denied\n</Files>",
        "<Limit GET POST>\nDeny from all\n</Limit>",
        "<RequireAll>\nRequire all granted\nRequire not ip 10.0.0.0/8\n</RequireAll>",
        "<RequireAny>\nRequire ip 192.168\nRequire local\n</RequireAny>",
        "Require all granted\nDeny from all",
        "Require ip 10.1\nRequire all denied\nDeny from 10.",
    ] {
        assert!(!gets("a.db", &[text]), "{text}");
        assert!(!gets("a.db", &["", text, ""]), "{text}");
    }
}

#[test]
fn allowed_files_stay_public() {
    for text in [
        "",
        "Require all granted",
        "Order allow,deny\nAllow from all",
        "Order deny,allow\nDeny from all\nAllow from 10.0.0.0/255.0.0.0",
        "Require ip 10.1.2.3",
        "<Limit PUT DELETE>\nOrder deny,allow\nDeny from all\n</Limit>",
        "<LimitExcept GET POST>\nRequire all denied\n</LimitExcept>",
        "<RequireAll>\nRequire all granted\nRequire not ip 10.2 192.0.2.1\n</RequireAll>",
        "<FilesMatch \"^(\\.(?!well-known).*|.*\\.inc)$\">\nRequire all denied\n</FilesMatch>",
        "Order allow,deny\nAllow from all\nSetEnvIfNoCase User-Agent \"^evil\" bad\nDeny from env=bad",
        "Deny from all\nRequire ip 10.1\nSatisfy any",
        "# Require all denied\nOptions -Indexes\n<IfModule mod_rewrite.c>\nRewriteEngine on\n</IfModule>",
        "<If \"%{HTTPS} == 'off'\">\nHeader set X-A b\n</If>",
    ] {
        assert!(gets("a.db", &[text]), "{text}");
        assert!(allows_with(&Method::HEAD, "a.db", &[text]), "{text}");
    }
}

#[test]
fn subdirectory_rules_override_those_of_the_parent() {
    let denied = "Require all denied";
    let granted = "Require all granted";

    assert!(gets("a.css", &[denied, granted]));
    assert!(gets("a.css", &["Deny from all", "Allow from all"]));
    assert!(!gets("a.css", &[granted, denied]));

    // Both kinds of rules must admit the visitor.
    assert!(!gets("a.css", &["Deny from all", granted]));

    // Sections for files are evaluated last, wherever they are.
    let section = "<FilesMatch \"\\.(db|sqlite)$\">\nRequire all denied\n</FilesMatch>";
    assert!(!gets("a.db", &[section, granted]));
    assert!(gets("a.css", &[section, granted]));

    let exception = "Deny from all\n<Files ~ \"\\.(css|js)$\">\nAllow from all\n</Files>";
    assert!(gets("a.css", &[exception]) && !gets("a.db", &[exception]));
}

#[test]
fn unsupported_condition_denies_access_and_is_reported() {
    for (text, line) in [
        ("AuthType Basic\nRequire valid-user", 2),
        ("Require host example.com", 1),
        ("<RequireAll>\nRequire all granted\nRequire not host example.com\n</RequireAll>", 3),
        ("<RequireNone>\nRequire host example.com\n</RequireNone>", 2),
        ("Order allow,deny\nAllow from all\nDeny from example.com", 3),
        ("<If \"%{HTTP_HOST} == 'a'\">\nRequire all denied\n</If>", 2),
        ("<IfDefine LIVE>\nDeny from all\n</IfDefine>", 2),
        ("Require all denied\n<If \"true\">\nRequire all granted\n</If>", 3),
        ("<FilesMatch \"(\">\nRequire all denied\n</FilesMatch>", 1),
        ("<Files a.css>\nRequire all granted", 2),
        ("Require all granted\n</Files>", 2),
        ("Order sideways", 1),
    ] {
        assert!(!gets("a.db", &[text]), "{text}");
        let notices = notices("data/.htaccess", &Htaccess::parse(text));
        let start = format!("data/.htaccess:{line}: cannot evaluate `");
        assert!(notices[0].starts_with(&start), "{notices:?}");
    }

    // Other visitors may still be admitted by conditions that can be evaluated.
    assert!(gets("a.db", &["Require valid-user\nRequire ip 10.0.0.0/8"]));
}

#[test]
fn scripts_do_not_run_where_php_is_turned_off() {
    for text in [
        "<IfModule mod_php7.c>\nphp_flag engine off\n</IfModule>",
        "SetHandler none\n<Files *>\nSetHandler none\n</Files>",
    ] {
        assert!(!gets("upload.php", &[text]) && gets("a.png", &[text]), "{text}");
    }

    let text = "SetHandler application/x-httpd-php82\nphp_flag engine on";
    assert!(gets("index.php", &[text]));
}

#[test]
fn clients_are_filtered_by_environment_variables() {
    let text = "SetEnvIfNoCase User-Agent \"badbot\" bad=1\nSetEnvIf Remote_Addr \"^10\\.1\\.\" !bad near\n\
                Order allow,deny\nAllow from all\n";

    assert!(gets("a", &[&format!("{text}Deny from env=bad")]));
    assert!(!gets("a", &[&format!("{text}Deny from env=near")]));
    assert!(!gets("a", &["BrowserMatch ^Bad bad\nRequire env good"]));
    assert!(gets("a", &["BrowserMatch ^Bad bad", "Require env good bad"]));
}

/// Whether a site with this top-level `.htaccess` serves a file for a request.
fn serves(text: &str, path: &str, uri: &str) -> bool {
    let site = tempfile::tempdir().unwrap();
    for name in [path, "index.php"] {
        let file = site.path().join(name);
        std::fs::create_dir_all(file.parent().unwrap()).unwrap();
        std::fs::write(file, "").unwrap();
    }
    std::fs::write(site.path().join(HTACCESS), text).unwrap();

    let root = Root::open(&Site {
        project: site.path().to_owned(),
        document_root: "".into(),
        package: None,
        data: None,
        php: None,
        mounts: Vec::new(),
        kept: Vec::new(),
        public_files: Vec::new(),
        is_immutable: false,
    });
    let visitor = Visitor {
        address: "10.1.2.3".parse().unwrap(),
        method: &Method::GET,
        uri: &uri.parse().unwrap(),
        headers: &HeaderMap::new(),
    };

    Access::default().admits(&root.unwrap(), path, visitor)
}

#[test]
fn allowed_script_also_answers_for_its_directory_and_for_longer_paths() {
    let text = "RewriteEngine On\nRewriteCond %{REQUEST_FILENAME} -f\nRewriteCond %{REQUEST_URI} /private\n\
                RewriteRule ^ - [F]\nRewriteCond %{REQUEST_URI} !^/(index|dav)\\.php$\nRewriteRule \\.php$ - [F]";

    assert!(serves(text, "index.php", "/"));
    assert!(serves(text, "dav.php", "/dav.php/notes"));
    assert!(!serves(text, "dav.php", "/dav.php/private"));
    assert!(!serves(text, "setup.php", "/setup.php/notes"));
    assert!(!serves(text, "setup/index.php", "/setup/"));
}

#[test]
fn files_that_rewrite_rules_protect_are_not_served() {
    let front_controller =
        "RewriteCond %{REQUEST_FILENAME} !-f\nRewriteCond %{REQUEST_FILENAME} !-d\nRewriteRule ^ index.php [L]\n";
    for (rules, hidden, public) in [
        // Rules of Grav, Pico, Bludit, Nextcloud, October, Drupal and Kirby.
        ("RewriteRule ^(user|vendor)/(.*)\\.(md|yaml)$ error [F]", "user/me.yaml", "user/a.css"),
        ("RewriteRule ^(config|vendor)(/|$) index.php [L]", "config/a.yml", "themes/a.css"),
        ("RewriteRule ^data/.*$ - [R=404,L]", "data/a.json", "a/data/a.json"),
        ("RewriteRule ^(?:\\.(?!well-known)|db_).* - [R=404,L]", "db_a", "a"),
        (
            "RewriteCond %{REQUEST_FILENAME} -f\nRewriteCond %{REQUEST_URI} !\\.css\nRewriteRule ^ index.php [L,NC]",
            "storage/a.sqlite",
            "a.css",
        ),
        (
            "RewriteCond %{REQUEST_URI} !/core/[^/]*\\.php$\nRewriteRule \"^(.+/.*|autoload)\\.php($|/)\" - [F]",
            "lib/a.php",
            "core/a.php",
        ),
        ("RewriteRule !^lib/ - [S=1]\nRewriteRule \\.txt$ - [F]", "lib/a.txt", "a.txt"),
        ("RewriteRule ^files/(.*)$ /download.php?file=$1 [L]", "files/a.pdf", "a.pdf"),
        ("RedirectMatch 403 ^/(backup|data)/", "backup/a", "a/backup/a"),
        ("Redirect gone /old", "old/a", "older/a"),
    ] {
        let text = format!("<IfModule mod_rewrite.c>\nRewriteEngine on\n{rules}\n{front_controller}</IfModule>");
        assert!(!serves(&text, hidden, &format!("/{hidden}")), "{rules}");
        assert!(serves(&text, public, &format!("/{public}")), "{rules}");
        assert!(serves(&text, "index.php", "/shop/7"), "{rules}");
        let notices = notices("", &Htaccess::parse(&text));
        assert!(notices.is_empty(), "{notices:?}");
    }
}

#[test]
fn rewrite_rules_without_protection_change_nothing() {
    for rules in [
        "RewriteCond %{HTTPS} off\nRewriteRule ^ https://%{HTTP_HOST}%{REQUEST_URI} [R=301,L]",
        "RewriteCond %{HTTP_ACCEPT} image/webp\nRewriteRule ^(.+)\\.png$ $1.webp [T=image/webp,L]",
        "RewriteRule .* - [E=HTTP_AUTHORIZATION:%{HTTP:Authorization}]",
        "RewriteCond %{QUERY_STRING} base64_encode [OR]\nRewriteCond %{QUERY_STRING} GLOBALS(=|\\[)\n\
         RewriteRule .* index.php [F]",
        "RewriteEngine off\nRewriteRule ^ - [F]",
    ] {
        let text = format!("RewriteEngine on\n{rules}");
        assert!(serves(&text, "a.png", "/a.png"), "{rules}");
    }

    // A path that `index.php` answers is protected too.
    let text = "RewriteEngine on\nRewriteCond %{REMOTE_ADDR} !^192\\.\nRewriteRule ^admin - [F]";
    assert!(!serves(text, "index.php", "/%61dmin/users"));
    assert!(serves(text, "index.php", "/shop"));

    // A condition that cannot be evaluated is considered met.
    let text = "RewriteEngine on\nRewriteCond %{TIME_HOUR} >18\nRewriteRule ^ - [F]";
    assert!(!serves(text, "a.png", "/a.png"));
    assert_eq!(notices("", &Htaccess::parse(text)).len(), 1);
}
