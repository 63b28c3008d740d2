//! An entry for each framework and tool. The more specific entries come first.

use super::Output::{Pages, Server, SinglePage};
use super::Sign::{NoPath, NoText, OnlyPath, Package, Path, Text};
use super::{Framework, Migration, SECRET_LENGTH, Sign, URL};

/// The server of FastAPI. `{app}` is the application, which `python::server` finds.
pub(crate) const ASGI: &str = "uvicorn {app} --host 0.0.0.0 --port $PORT";

/// The path of Django's script.
const MANAGE: &str = r"^(\w+/)?manage\.py$";

/// Lets Gunicorn and Uvicorn believe the router, which removes these headers from the requests of visitors.
const TRUST_ROUTER: (&str, &str) = ("FORWARDED_ALLOW_IPS", "*");
const ALL_ADDRESSES: (&str, &str) = ("HOST", "0.0.0.0");

/// Puts SvelteKit's adapter for Node.js in the place of the adapter for another platform, in the build only.
const SVELTE_ADAPTER: &str = concat!(
    "npm install --prefix .adapter --legacy-peer-deps @sveltejs/adapter-node@$(node -p ",
    r#""({1: 1, 2: 5})[parseInt(require('./node_modules/@sveltejs/kit/package.json').version)] || 'latest'"); "#,
    "for one in node_modules/@sveltejs/adapter-*; do ",
    r#"rm -r "$one" && ln -s ../../.adapter/node_modules/@sveltejs/adapter-node "$one"; done"#,
);

/// Makes the drivers with native code ordinary dependencies. SvelteKit's adapter bundles development dependencies,
/// which breaks these drivers.
const SVELTE_DRIVERS: &str = concat!(
    r#"node -e "const own = require('./package.json'); "#,
    "for (const name of ['@libsql/client', 'better-sqlite3']) ",
    "if (own.devDependencies?.[name]) { ",
    "(own.dependencies ??= {})[name] = own.devDependencies[name]; delete own.devDependencies[name] }; ",
    r#"require('fs').writeFileSync('package.json', JSON.stringify(own, null, 2))""#,
);

/// Creates the tables that are missing, as `db.create_all()` does below `if __name__ == "__main__"`.
const FLASK_TABLES: &str = concat!(
    r#"python -c "import flask.cli as cli; "#,
    "app = cli.ScriptInfo().load_app(); app.app_context().push(); ",
    r#"db = app.extensions['sqlalchemy']; getattr(db, 'db', db).create_all()""#,
);
/// The same for an application that Flask does not find by itself. Since Flask 2.2, `ScriptInfo` ignores `FLASK_APP`.
const NAMED_FLASK_TABLES: &str = concat!(
    r#"python -c "import os, flask.cli as cli; "#,
    "app = cli.ScriptInfo(os.getenv('FLASK_APP')).load_app(); app.app_context().push(); ",
    r#"db = app.extensions['sqlalchemy']; getattr(db, 'db', db).create_all()""#,
);
const CREATES_TABLES: &str = r"create_all|init.?db|db upgrade";
const SQLALCHEMY_CALL: Sign = Text(r"^(\w+/){0,2}\w+\.py$", r"\bSQLAlchemy\(");

const KNEXFILE: &str = r"(^|/)knexfile\.[cm]?[jt]s$";
const MIGRATIONS: Sign = Path(r"(^|/)migrations/.+\.[cm]?[jt]s$");

const DEFAULT: Framework = Framework {
    name: "",
    signs: &[],
    output: None,
    development: &[],
    replaces: None,
    setup: None,
    finish: None,
    variables: &[],
    secrets: &[],
    keep: &[],
    migration: None,
};

const fn migration(command: &'static str, equivalent_pattern: &'static str) -> Option<Migration> {
    Some(Migration { command, equivalent_pattern, skips_migrations: false })
}

/// A command that creates the tables from the models. It is only used if the project shows no sign of migrations.
const fn from_models(command: &'static str, equivalent_pattern: &'static str) -> Option<Migration> {
    Some(Migration { command, equivalent_pattern, skips_migrations: true })
}

const STREAMLIT: Framework = Framework {
    name: "Streamlit",
    output: Some(Server("streamlit run {file} --server.address 0.0.0.0 --server.port $PORT --server.headless true")),
    variables: &[("STREAMLIT_BROWSER_GATHER_USAGE_STATS", "false")],
    ..DEFAULT
};
const NO_OTHER_SERVER: Sign = NoText(r"^(app|main|server)\.py$", r"aiohttp|tornado|http\.server|\bPORT\b");

/// Version 8 of Prisma has other commands.
const PRISMA_8: &str = r#""prisma": *"[~^]?([89]|\d\d)\b|"@prisma/orm-"#;
const NEW_PRISMA: Sign = Text(r"^package\.json$", PRISMA_8);
const OLD_PRISMA: Sign = NoText(r"^package\.json$", PRISMA_8);
/// The length of a key that a framework would otherwise make at each build, which breaks the pages that are open. It is
/// read as Base64, so this gives a key for AES-192.
const BUILD_KEY_LENGTH: usize = 32;
const NEXT_EXPORT: &str = r#"(?m)^[^/\n]*\boutput: *['"]export"#;

const CONDITIONAL_OUTPUT: &str = r"(\?|&&|\bif \([^{]*)\s*\{[^}]*\boutput:";

const DRIZZLE_SCRIPT: &str = r"drizzle-kit (migrate|push:)|\bmigrate\.[cm]?[jt]s";
/// Before version 0.21, the command for Drizzle names the database.
const OLD_DRIZZLE: Sign = Text(r"^package\.json$", r#""drizzle-kit": *"[~^]?0\.(19|20)\."#);

/// Django's settings are code, which `needs::django` adapts.
#[rustfmt::skip]
pub(super) const PYTHON: &[Framework] = &[
    Framework { name: "Django", signs: &[Text(MANAGE, "django")],
        variables: &[TRUST_ROUTER],
        migration: migration("python {file} migrate --noinput", r"\bmigrate\b"), ..DEFAULT },
    Framework { name: "Flask", signs: &[Package("flask")], variables: &[TRUST_ROUTER], ..DEFAULT },
    Framework { name: "FastAPI", signs: &[Package("fastapi|starlette")], variables: &[TRUST_ROUTER], ..DEFAULT },
    Framework { name: "FastHTML",
        signs: &[Package("python-fasthtml"), Text(r"^main\.py$", r"(?m)^app\b")],
        variables: &[TRUST_ROUTER], output: Some(Server("uvicorn main:app --host 0.0.0.0 --port $PORT")), ..DEFAULT },
    Framework {
        signs: &[
            Package("streamlit"), Text(r"(?i)^(\w+/)?[^/]*(app|main|home|dashboard|index)\.py$", "import streamlit"),
            NO_OTHER_SERVER,
        ], ..STREAMLIT },
    Framework { signs: &[Package("streamlit"), Path(r"^(app|main)\.py$"), NO_OTHER_SERVER], ..STREAMLIT },

    Framework { name: "Flask-Migrate",
        signs: &[Package("flask-migrate"), Path(r"^migrations/env\.py$"), Path(r"^migrations/versions/.+\.py$")],
        migration: migration("flask db upgrade", r"db upgrade"), ..DEFAULT },
    Framework { name: "Alembic", signs: &[Package("alembic"), Path(r"^alembic\.ini$"), Path(r"(^|/)versions/.+\.py$")],
        migration: migration("PYTHONPATH=.:src alembic upgrade heads", r"alembic.* upgrade"), ..DEFAULT },
    Framework { name: "Flask-Migrate",
        signs: &[Package("flask-migrate"), OnlyPath(r"migrations/env\.py$"), Path(r"migrations/versions/.+\.py$")],
        migration: migration("flask db upgrade --directory {directory}", r"db upgrade"), ..DEFAULT },
    // Without `%(here)s`, the file's paths depend on a working directory that is not known.
    Framework { name: "Alembic",
        signs: &[
            Package("alembic"), OnlyPath(r"/alembic\.ini$"), Path(r"/versions/.+\.py$"),
            Text(r"/alembic\.ini$", r"(?m)^script_location *= *%\(here\)s"),
        ],
        migration: migration("PYTHONPATH=.:src alembic -c {file} upgrade heads", r"alembic.* upgrade"), ..DEFAULT },
    Framework { name: "Flask-SQLAlchemy",
        signs: &[
            Package("flask-sqlalchemy"), SQLALCHEMY_CALL,
            NoPath(r"^(app|wsgi)(/__init__)?\.py$"),
        ],
        migration: from_models(NAMED_FLASK_TABLES, CREATES_TABLES), ..DEFAULT },
    Framework { name: "Flask-SQLAlchemy", signs: &[Package("flask-sqlalchemy"), SQLALCHEMY_CALL],
        migration: from_models(FLASK_TABLES, CREATES_TABLES), ..DEFAULT },
];

#[rustfmt::skip]
pub(super) const NODE: &[Framework] = &[
    Framework { name: "SvelteKit", signs: &[Package("@sveltejs/kit")],
        variables: &[("PROTOCOL_HEADER", "x-forwarded-proto"), ("HOST_HEADER", "x-forwarded-host")], ..DEFAULT },
    Framework { name: "SvelteKit", signs: &[Package("@sveltejs/adapter-node")],
        output: Some(Server("node build")), ..DEFAULT },
    Framework { name: "SvelteKit", signs: &[Package("@sveltejs/adapter-static")],
        output: Some(SinglePage("build", "_app/immutable")), ..DEFAULT },
    Framework { name: "adapter-node instead of its own adapter",
        signs: &[
            Package("@sveltejs/kit"),
            Text(r"^(svelte|vite)\.config\.", r#"(?m)^import .*['"]@sveltejs/adapter-(auto|vercel|netlify)"#),
        ],
        setup: Some(SVELTE_ADAPTER), output: Some(Server("node build")), ..DEFAULT },
    Framework { name: "SvelteKit",
        signs: &[Package("@sveltejs/kit"), Package("@libsql/client|better-sqlite3")],
        setup: Some(SVELTE_DRIVERS), ..DEFAULT },
    Framework { name: "Nuxt", signs: &[Package("nuxt")], development: &["nuxt dev", "nuxi dev"],
        output: Some(Server("node .output/server/index.mjs")), variables: &[ALL_ADDRESSES], ..DEFAULT },
    Framework { name: "Next.js",
        signs: &[
            Package("next"), Text(r"^next\.config\.", NEXT_EXPORT),
            NoText(r"^next\.config\.", CONDITIONAL_OUTPUT),
        ],
        replaces: Some("next start"), output: Some(Pages("out", "_next/static", "next build")), ..DEFAULT },
    // Next.js can be part of the project's own server.
    Framework { name: "Next.js", signs: &[Package("next"), NoPath(r"^server\.js$")], development: &["next dev"],
        output: Some(Server("next start")), variables: &[("NEXT_TELEMETRY_DISABLED", "1")],
        secrets: &[("NEXT_SERVER_ACTIONS_ENCRYPTION_KEY", BUILD_KEY_LENGTH)], ..DEFAULT },
    Framework { name: "React Router",
        signs: &[Package("@react-router/dev"), Text(r"^react-router\.config\.", r"(?m)^[^/\n]*\bssr: *false")],
        output: Some(SinglePage("build/client", "assets")), ..DEFAULT },
    Framework { name: "React Router", signs: &[Package("@react-router/serve")], development: &["react-router dev"],
        output: Some(Server("react-router-serve build/server/index.js")), ..DEFAULT },
    Framework { name: "Astro", signs: &[Package("@astrojs/node")],
        output: Some(Server("node dist/server/entry.mjs")), variables: &[ALL_ADDRESSES],
        secrets: &[("ASTRO_KEY", BUILD_KEY_LENGTH)], ..DEFAULT },
    // A TypeScript file outside of `src` moves the result of the build.
    Framework { name: "NestJS",
        signs: &[Package("@nestjs/core"), Text(r"^package\.json$", r#""build": *"[^"]*nest build"#)],
        finish: Some("[ -e dist/main.js ] || [ ! -e dist/src/main.js ] || ln -s src/main.js dist/main.js"),
        output: Some(Server("node dist/main")), replaces: Some("nest start"), ..DEFAULT },
    // The script `start` of AdonisJS is meant to run in the result of the build.
    Framework { name: "AdonisJS",
        signs: &[Package("@adonisjs/core"), Path(r"^bin/server\.ts$")],
        finish: Some("mkdir -p build/tmp"), output: Some(Server("node build/bin/server.js")),
        replaces: Some("node bin/server.js"), variables: &[ALL_ADDRESSES], secrets: &[("APP_KEY", 32)], ..DEFAULT },
    Framework { name: "Strapi", signs: &[Package("@strapi/strapi")],
        keep: &["public/uploads"],
        secrets: &[
            ("APP_KEYS", SECRET_LENGTH), ("API_TOKEN_SALT", SECRET_LENGTH), ("TRANSFER_TOKEN_SALT", SECRET_LENGTH),
            ("ENCRYPTION_KEY", SECRET_LENGTH),
        ], ..DEFAULT },
    Framework { name: "Lucid",
        signs: &[Package("@adonisjs/lucid"), Path(r"^database/migrations/")],
        migration: migration("PORT=3333 node build/ace.js migration:run --force", r"migration:run.*--force"),
        ..DEFAULT },
    Framework { name: "Expo", signs: &[Package("expo"), Package("react-native-web")],
        replaces: Some("expo start"), output: Some(Pages("dist", "_expo/static", "expo export --platform web")),
        ..DEFAULT },
    // A project for Vercel only exports its application in production.
    Framework { name: "Express",
        signs: &[
            Package("express"),
            Text(r"^(src/|api/)?(app|server|index)\.js$",
                r"(?s)\nif \([\w.]*NODE_ENV !==? .production.\) \{[^}]*\.listen\(.*\nmodule\.exports = app"),
        ],
        output: Some(Server("node -e 'require(process.argv[1]).listen(process.env.PORT)' ./{file}")),
        replaces: Some("node"), ..DEFAULT },
    Framework { name: "Express", signs: &[Package("express")], ..DEFAULT },

    Framework { name: "Astro", signs: &[Package("astro")],
        development: &["astro dev"], output: Some(Pages("dist", "_astro", "astro build")), ..DEFAULT },
    Framework { name: "Eleventy", signs: &[Package("@11ty/eleventy")],
        development: &["eleventy", "@11ty/eleventy"], output: Some(Pages("_site", "", "eleventy")), ..DEFAULT },
    Framework { name: "Docusaurus", signs: &[Package("@docusaurus/core")],
        development: &["docusaurus"], output: Some(Pages("build", "assets", "docusaurus build")), ..DEFAULT },
    Framework { name: "VitePress", signs: &[Package("vitepress")],
        development: &["vitepress"], output: Some(Pages(".vitepress/dist", "assets", "vitepress build")), ..DEFAULT },
    Framework { name: "Gatsby", signs: &[Package("gatsby")],
        development: &["gatsby"], output: Some(Pages("public", "static", "gatsby build")), ..DEFAULT },
    Framework { name: "Hexo", signs: &[Package("hexo")],
        development: &["hexo"], output: Some(Pages("public", "", "hexo generate")), ..DEFAULT },
    Framework { name: "React", signs: &[Package("react-scripts")],
        development: &["react-scripts start"], output: Some(SinglePage("build", "static")), ..DEFAULT },
    Framework { name: "Vue", signs: &[Package("@vue/cli-service")],
        development: &["vue-cli-service serve"], output: Some(SinglePage("dist", "")), ..DEFAULT },
    Framework { name: "Angular", signs: &[Package("@angular/cli")],
        development: &["ng serve"], output: Some(SinglePage("dist", "")), ..DEFAULT },
    Framework { name: "Angular", signs: &[Package("@angular/ssr")],
        variables: &[
            ("NG_ALLOWED_HOSTS", "${{app.hostname}}"),
            ("NG_TRUST_PROXY_HEADERS", "x-forwarded-host,x-forwarded-port,x-forwarded-proto,x-forwarded-for"),
        ], ..DEFAULT },
    Framework { name: "Vite", signs: &[Package("vite")],
        development: &["vite"], output: Some(SinglePage("dist", "assets")), ..DEFAULT },
    Framework { name: "Parcel", signs: &[Package("parcel")],
        development: &["parcel"], output: Some(SinglePage("dist", "")), ..DEFAULT },

    Framework { name: "Auth.js", signs: &[Package("next-auth")],
        variables: &[("NEXTAUTH_URL", URL), ("AUTH_TRUST_HOST", "true")],
        secrets: &[("NEXTAUTH_SECRET", SECRET_LENGTH)], ..DEFAULT },
    Framework { name: "Auth.js", signs: &[Package("@auth/sveltekit|@auth/express|auth-astro")],
        variables: &[("AUTH_TRUST_HOST", "true")], secrets: &[("AUTH_SECRET", SECRET_LENGTH)], ..DEFAULT },
    Framework { name: "Better Auth", signs: &[Package("better-auth")], variables: &[("BETTER_AUTH_URL", URL)],
        secrets: &[("BETTER_AUTH_SECRET", SECRET_LENGTH)], ..DEFAULT },
    Framework { name: "nuxt-auth-utils", signs: &[Package("nuxt-auth-utils")],
        secrets: &[("NUXT_SESSION_PASSWORD", SECRET_LENGTH)], ..DEFAULT },

    // With `strict`, `push` asks a question, and succeeds without changes if there is no terminal.
    Framework { name: "Drizzle", signs: &[Package("drizzle-kit"), Text(r"^drizzle\.config\.", r"strict: *true")],
        finish: Some("sed -i 's/strict: *true/strict: false/' drizzle.config.*"), ..DEFAULT },
    Framework { name: "Prisma",
        signs: &[Package("prisma"), NEW_PRISMA, Path(r"(^|/)migrations/.+/migration\.(json|ts)$")],
        migration: migration("npx prisma db migrate", r"prisma db migrate"), ..DEFAULT },
    // `init` only adds what is missing.
    Framework { name: "Prisma", signs: &[Package("prisma"), NEW_PRISMA], setup: Some("npx prisma contract emit"),
        migration: from_models("npx prisma db init", r"prisma db (init|update)"), ..DEFAULT },
    // Without migrations, `push` refuses changes that would lose data.
    Framework { name: "Prisma",
        signs: &[Package("prisma"), OLD_PRISMA, Path(r"\.prisma$"), Path(r"(^|/)migrations/.+/migration\.sql$")],
        migration: migration("npx prisma migrate deploy", r"prisma migrate deploy"), ..DEFAULT },
    Framework { name: "Prisma", signs: &[Package("prisma"), OLD_PRISMA, Path(r"\.prisma$")],
        setup: Some("npx prisma generate"), ..DEFAULT },
    Framework { name: "Prisma",
        signs: &[Package("prisma"), OLD_PRISMA, Path(r"\.prisma$"), NoText(r"\.prisma$", r#"provider *= *"mongodb""#)],
        migration: from_models("npx prisma db push", r"prisma db push"), ..DEFAULT },
    Framework { name: "Drizzle", signs: &[Package("pg|postgres"), OLD_DRIZZLE],
        migration: from_models("npx drizzle-kit push:pg", DRIZZLE_SCRIPT), ..DEFAULT },
    Framework { name: "Drizzle", signs: &[Package("mysql2"), OLD_DRIZZLE],
        migration: from_models("npx drizzle-kit push:mysql", DRIZZLE_SCRIPT), ..DEFAULT },
    Framework { name: "Drizzle", signs: &[OLD_DRIZZLE],
        migration: from_models("npx drizzle-kit push:sqlite", DRIZZLE_SCRIPT), ..DEFAULT },
    Framework { name: "Drizzle",
        signs: &[
            Package("drizzle-kit"), Path(r"^drizzle\.config\."),
            Path(r"/meta/_journal\.json$|/\d+_\w+/migration\.sql$"),
        ],
        migration: migration("npx drizzle-kit migrate", DRIZZLE_SCRIPT), ..DEFAULT },
    Framework { name: "Drizzle", signs: &[Package("drizzle-kit"), Path(r"^drizzle\.config\.")],
        migration: from_models("npx drizzle-kit push", r"drizzle-kit push"), ..DEFAULT },
    Framework { name: "Knex",
        signs: &[Package("knex"), Text(KNEXFILE, r"\bdevelopment\W?:"), NoText(KNEXFILE, "production"), MIGRATIONS],
        migration: migration(
            "npx knex migrate:latest --knexfile {file} --env development", r"knex.* migrate:latest.* development",
        ), ..DEFAULT },
    Framework { name: "Knex", signs: &[Package("knex"), Path(KNEXFILE), MIGRATIONS],
        migration: migration("npx knex migrate:latest --knexfile {file}", r"knex.* migrate:latest"), ..DEFAULT },
    Framework { name: "Sequelize",
        signs: &[
            Package("sequelize"), Text(r"(^|/)migrations/.+\.c?js$", "queryInterface"),
            Path(r"^(\.sequelizerc|config/config\.js(on)?)$"),
        ],
        migration: migration("npx --yes sequelize-cli db:migrate", r"sequelize.* db:migrate($|[^:])"), ..DEFAULT },
    Framework { name: "TypeORM",
        signs: &[
            Package("typeorm"), Text(r"(?i)(data-?source|orm\.?config)[^/]*\.ts$", r"new DataSource\("),
            Path(r"(^|/)migrations?/.+\.ts$"),
        ],
        migration: migration("npx typeorm-ts-node-commonjs migration:run -d {file}", r"migration:run"), ..DEFAULT },
    Framework { name: "node-pg-migrate", signs: &[Package("node-pg-migrate"), Path(r"^migrations/")],
        migration: migration("npx node-pg-migrate up", r"node-pg-migrate.* up"), ..DEFAULT },
];

#[rustfmt::skip]
pub(super) const RUBY: &[Framework] = &[
    Framework { name: "Rails", signs: &[Path(r"^bin/rails$")], output: Some(Server("rails server -b 0.0.0.0 -p $PORT")),
        secrets: &[("SECRET_KEY_BASE", SECRET_LENGTH)], ..DEFAULT },
    Framework { name: "Active Record",
        signs: &[Path(r"^config/database\.yml$"), Path(r"^bin/rails$"), Path(r"^db/(migrate/|schema\.rb$)")],
        migration: migration("bundle exec rails db:prepare", r"db:(migrate|prepare)"), ..DEFAULT },
    Framework { name: "Active Record",
        signs: &[
            Path(r"^config/database\.yml$"), Path(r"^bin/rails$"),
            Path(r"^db/\w+_schema\.rb$"),
        ],
        migration: migration("bundle exec rails db:prepare", r"db:(migrate|prepare)"), ..DEFAULT },
    Framework { name: "Active Storage",
        signs: &[
            Text(r"^config/environments/production\.rb$", r"(?m)^\s*config.active_storage.service = :local"),
            Text(r"^db/schema\.rb$", "active_storage_blobs"),
        ],
        keep: &["storage"], ..DEFAULT },
    Framework { name: "Rack", signs: &[Path(r"^config\.ru$")],
        output: Some(Server("rackup --host 0.0.0.0 --port $PORT")), ..DEFAULT },
];

#[rustfmt::skip]
pub(super) const PHP: &[Framework] = &[
    // The key of AES-256 has 32 bytes.
    Framework { name: "Laravel", signs: &[Package("laravel/framework"), Path(r"^artisan$")],
        setup: Some("mkdir -p storage/app/public storage/framework/{cache,sessions,views} bootstrap/cache && { [ -e \
             public/storage ] || ln -sf ../storage/app/public public/storage; }"),
        variables: &[("APP_ENV", "production"), ("APP_DEBUG", "false"), ("APP_URL", URL), ("LOG_CHANNEL", "stderr")],
        secrets: &[("APP_KEY", 32)], keep: &["storage/app"],
        migration: migration("php artisan migrate --force", r"artisan migrate"), ..DEFAULT },
];
