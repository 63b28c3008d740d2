//! The build, the program, and the files that the first page needs.

use super::{check, django, plan_for};

const BUILT_SERVER: &str = "`web` runs the server that the build has made";

/// D1
#[test]
fn vite_without_a_page_is_decided_after_the_build() {
    let package = ("package.json", r#"{"scripts": {"build": "vite build"}, "devDependencies": {"vite": "8"}}"#);

    check(&[package], &[BUILT_SERVER]);
    check(
        &[package, ("index.html", "")],
        &["the files in `dist` are served", "Finds the site that the build has made"],
    );
}

/// D3
#[test]
fn javascript_of_a_python_project_is_built_before_its_files_are_collected() {
    let mut files = django("Django", "INSTALLED_APPS = ['django.contrib.staticfiles']\n");
    files.push(("package.json", r#"{"scripts": {"build": "tailwindcss"}}"#));

    let plan = plan_for(&files, &project::ExistingApplication::default());

    assert!(plan.find("npm run build").unwrap() < plan.find("collectstatic").unwrap(), "{plan}");
}

/// D11
#[test]
fn frameworks_get_their_commands_for_production() {
    let package = |start: &str, names: &str| {
        format!(r#"{{"scripts": {{"build": "make", "start": "{start}"}}, "dependencies": {{{names}}}}}"#)
    };
    let adonis = package("node bin/server.js", r#""@adonisjs/core": "7", "@adonisjs/lucid": "22""#);
    let next = package("next start", r#""next": "16""#);
    let expo = r#"{"scripts": {"start": "expo start"}, "dependencies": {"expo": "55", "react-native-web": "1"}}"#;

    check(
        &[("package.json", &adonis), ("bin/server.ts", ""), ("database/migrations/1.ts", "")],
        &["`web` runs `node build/bin/server.js`", "migration:run --force` runs before", "generate APP_KEY"],
    );
    check(
        &[("package.json", &next), ("next.config.ts", "export default { output: 'export' }")],
        &["the files in `out` are served"],
    );
    check(
        &[
            ("package.json", &next),
            ("next.config.ts", "// output: 'export'\nconst phone = mobile ? { output: 'export' } : {}"),
        ],
        &["`web` runs `npm start`"],
    );
    check(&[("package.json", expo)], &["expo export --platform web", "the files in `dist` are served"]);
    check(
        &[("requirements.txt", "python-fasthtml"), ("main.py", "app, rt = fast_app()\nserve()\n")],
        &["uvicorn main:app"],
    );
}

#[test]
fn gradle_builds_the_project_that_has_the_program() {
    let files = [
        ("settings.gradle.kts", "include(\"app\")"),
        ("app/build.gradle.kts", "application {\n    mainClass = \"App\"\n}\n"),
        ("app/src/main/java/App.java", "void main() {}"),
    ];

    check(&files, &["app:installDist", "app/build/install/", "!javac"]);
}

#[test]
fn angular_accepts_its_hostname_and_sveltekit_leaves_native_drivers_unbundled() {
    let angular = r#"{"scripts": {"build": "ng build"}, "dependencies": {"@angular/cli": "22", "@angular/ssr": "22"}}"#;
    let svelte = concat!(
        r#"{"scripts": {"build": "vite build"}, "#,
        r#""devDependencies": {"@sveltejs/kit": "2", "@sveltejs/adapter-node": "5", "@libsql/client": "0"}}"#,
    );

    check(&[("package.json", angular)], &["NG_ALLOWED_HOSTS: \"${{app.hostname}}\""]);
    check(&[("package.json", svelte)], &["delete own.devDependencies[name]"]);
}

#[test]
fn script_with_the_name_of_the_package_starts_it() {
    let files = [
        ("requirements.txt", "flask"),
        ("shop/__init__.py", super::FLASK),
        ("shop.py", "if __name__ == '__main__': main()"),
    ];

    check(&files, &["`web` runs `python shop.py`"]);
}

#[test]
fn manifest_of_django_vite_moves_with_the_static_files() {
    let settings =
        "INSTALLED_APPS = ['django.contrib.staticfiles']\nDJANGO_VITE_MANIFEST_PATH = STATIC_ROOT / 'm.json'\n";
    let files = django("Django", settings);
    check(&files, &["def collected"]);
}

/// D11
#[test]
fn django_serves_its_files_if_their_url_is_computed() {
    let settings = |url| format!("INSTALLED_APPS = ['django.contrib.staticfiles']\nSTATIC_URL = {url}\n");

    for url in ["PREFIX + 'static/'", "'/shop/' + NAME", "f'{BASE}/static/'"] {
        let settings = settings(url);
        let files = django("Django", &settings);
        check(&files, &["def static_files", "!served at", "!may lack"]);
    }
    for url in ["'static/'  # It's fixed.", "env('STATIC_URL', '/static/')"] {
        check(&django("Django", &settings(url)), &["!def static_files", "served at /static"]);
    }
}
