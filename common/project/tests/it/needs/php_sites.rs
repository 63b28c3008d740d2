//! The files of PHP sites that a deployment does not use.

use super::check;

#[test]
fn rewrites_of_subdirectories_are_named() {
    let files = [
        ("index.php", ""),
        ("api/http.php", ""),
        ("api/.htaccess", "RewriteEngine On\nRewriteRule ^(.*)$ %1/http.php/$1 [L]\n"),
        ("include/a.php", ""),
        ("include/.htaccess", "RewriteEngine On\nRewriteRule \\.php$ - [F]\n# RewriteRule ^ a.php\n"),
    ];

    check(&files, &["the rewrites to PHP scripts in api/.htaccess are not followed", "!include/.htaccess"]);
}

#[test]
fn ignored_settings_are_named_wherever_their_example_has_its_marker() {
    for (example, file) in [("inc/my-sampleconfig.php", "inc/my-config.php"), ("example.settings.php", "settings.php")]
    {
        let files = [("index.php", ""), (example, ""), (file, ""), (".gitignore", file)];

        check(&files, &[&format!("add the line `!/{file}` to .pmignore")]);
    }
}
