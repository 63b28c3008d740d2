//! The templates that are part of `pm`, from `cli/client/templates`.

macro_rules! template {
    ($name:literal: $($path:literal),+) => {
        ($name, &[$(($path, include_str!(concat!("../../../templates/", $name, "/", $path)))),+])
    };
}

/// Each template's name, and its files with their paths.
pub(super) const BUILT_IN: [(&str, &[(&str, &str)]); 3] = [
    template!("django":
        ".gitignore", ".pmignore", "README.md", "manage.py", "manifest.yml", "requirements.txt", "template.yml",
        "project/__init__.py", "project/models.py", "project/settings.py", "project/tests.py", "project/urls.py",
        "project/views.py", "project/wsgi.py", "project/migrations/0001_initial.py", "project/migrations/__init__.py",
        "project/static/site.css", "project/templates/base.html", "project/templates/home.html"),
    template!("express":
        ".gitignore", ".pmignore", "README.md", "app.js", "app.test.js", "manifest.yml", "package.json", "server.js",
        "store.js", "template.yml", "public/static/site.css", "views/home.ejs", "views/layout.ejs"),
    template!("static":
        ".gitignore", ".pmignore", "README.md", "build.sh", "layout.html", "manifest.yml", "template.yml",
        "pages/404.html", "pages/index.html", "public/static/site.css"),
];
