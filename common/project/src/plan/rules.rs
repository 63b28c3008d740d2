//! The rules of recognition that could change a running application, and the generation that introduced each rule.
//!
//! An application keeps the generation of its first deployment. A released generation is closed, so a new rule belongs
//! to the newest. A warning changes no application, and needs no rule. Neither does the fix of a plan that leaks data
//! or hides a failure, because all applications get it.

use common::suggestions::{FIRST_PLAN, FOURTH_PLAN, GENERATION, PLAN, RULES, SECOND_PLAN, THIRD_PLAN};

/// A behavior that applications of earlier generations do not get.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Rule {
    /// Databases, variables, kept files and the port are concluded from the code.
    Needs,
    /// A framework's build steps and server apply, and replace servers for development.
    Frameworks,
    /// The installation of packages copes with outdated lock files, and with missing or unusual files.
    TolerantInstall,
    /// A language's version follows the base image, and the wheels of Python's packages.
    FittedVersions,
    /// The language's files replace a `Dockerfile` that is for development, or that is only partly translated.
    SkipUnfitDockerfile,

    /// The members of a workspace are built and run.
    Workspaces,
    /// Projects in Python and Go get their JavaScript build.
    Assets,
    /// The result of a JavaScript build decides on the site's directory or the server.
    BuildResults,
    /// The project's own start script runs: Gradle's script, or the script next to a Python package.
    Launchers,
    /// `engines.node` overrides a version file that contradicts it.
    EnginesFirst,
    /// Python's optional packages do not count as installed.
    SkipOptionalPackages,
    /// Further entries in the table of frameworks apply, such as the static export of Next.js.
    FrameworkVariants,
    /// Django and Phoenix get their missing secrets, and Rails gets its further databases.
    FrameworkSettings,
    /// `render.yaml`, `railway.json` and the disks of `fly.toml` are read, also for a Procfile or an image.
    PlatformFiles,
    /// A `Dockerfile` for production is built, even if it could be translated.
    PreferDockerfile,
    /// An image gets volumes for the paths in its compose file and its code.
    ImageVolumes,
    /// Schemas and `app.json` say which variables are required or generated.
    DeclaredVariables,
    /// The value for a URL or a debug switch depends on the expression that reads it.
    ValuesFromUsage,
    /// Drivers count in all languages, but a database is only created if the project would connect to it.
    CheckedDatabases,
    /// The path of an SQLite database is not guessed if the code or the first start contradicts it.
    CheckedPaths,

    /// The built Django project is asked where its static files are served.
    BuiltDjangoSettings,
    /// The Dockerfile for production is found in any folder, and its compose services are its plan.
    ContainerFiles,
    /// A variable whose default is a constant with a web address does not get a database's URL.
    KeepWebAddresses,
    /// More files and keys of other platforms are read. A broken file or a lost restriction of access is refused.
    /// `app.json` neither replaces the values of another platform's file, nor turns off the checks of certificates.
    WholeDeclarations,
    /// Variables such as `NODE_VERSION`, and the tables of `mise.toml`, declare versions.
    VersionVariables,
    /// npm only runs again if peer dependencies can have caused its failure.
    RetryOnlyConflicts,
    /// Variants of `psycopg2` are drivers, and code that names `PGHOST` gets the variables of PostgreSQL's clients.
    PostgresClients,
    /// The application in `wsgi.py` may have any name, and a start that runs a migration script needs no other.
    /// Gunicorn serves a Flask application that a script only imports and runs.
    /// Django's server and settings come from the package that `manage.py` names.
    OwnStart,
    /// For an image, Django's `base.py` is read if the project lacks the settings that it names.
    SharedSettings,
    /// A database in the temporary directory is not taken for a path in the project.
    TemporaryDatabases,
    /// The key of a dictionary is not a directory in the path of an SQLite database.
    SkipDictionaryKeys,
    /// Functions such as `get_from_env` and `read_env` read variables.
    VariableHelpers,
    /// `python-ldap` gets the Debian packages that it is compiled with.
    LdapHeaders,
    /// A debug switch that a function such as `strtobool` parses is not turned off with an empty value.
    SwitchParsers,
    /// `URL_HOST`, and a sample address at Heroku, become the application's address.
    OwnAddresses,
    /// A Python project gets its JavaScript packages if it has a script `postinstall`.
    Postinstall,

    /// A compose service gets the values of a `.env` that git tracks, and a variable may mount the source.
    /// Its build arguments get the values of that file, or of its sample.
    /// A file that only changes workers is not a plan, and a second database for tests is left out.
    ResolvedCompose,
    /// A Dockerfile that only copies configuration is not the project's, and a chosen Dockerfile is shown as a guess.
    ImagesWithCode,
    /// Gunicorn's workers import the application themselves, so that they have the threads that it starts.
    ImportInWorkers,
    /// A cron from another platform's file gets a short name, and the time limit that it had there.
    CronLimits,
    /// The previous release does not stay warm if a type that gets requests also runs a scheduler or a queue.
    BackgroundWork,
    /// Gunicorn gets threads, and the router buffers uploads for servers that tie a worker to each request.
    SlowVisitors,
    /// Frameworks keep their caches between builds, and packages without a lock file are reused for a day.
    ReuseBuilds,
    /// Workers and schedulers of frameworks run with their Redis, and a `Procfile` without `web` keeps the server.
    /// Kamal's file and the crons of `vercel.json` are read.
    Workers,
    /// Rails gets its hostname in variables such as `APP_HOST`, and addresses for development are not copied from
    /// examples.
    PublicHosts,
    /// A mounted directory that `.gitignore` names is a volume, even if the project has a few files in it.
    SeededVolumes,
    /// A variable that fills `ALLOWED_HOSTS`, or a `DOMAIN` with a local sample, gets the application's hostname.
    OwnDomains,
    /// Composer's `vendor-dir` may have committed packages, and an old `config.platform` alone allows a newer PHP.
    /// So does a base image whose series cannot be fetched.
    PhpLayouts,
    /// Rails gets its locked JavaScript packages even if it has no script `build`.
    RailsPackages,
    /// django-vite finds its manifest among the collected static files.
    ViteManifests,
    /// Flask-SQLAlchemy creates the tables of an application that only `FLASK_APP` leads to.
    FlaskPackages,
}

impl Rule {
    /// The table of generations.
    const fn since(self) -> Generation {
        match self {
            Self::Needs
            | Self::Frameworks
            | Self::TolerantInstall
            | Self::FittedVersions
            | Self::SkipUnfitDockerfile => Generation::First,
            Self::Workspaces
            | Self::Assets
            | Self::BuildResults
            | Self::Launchers
            | Self::EnginesFirst
            | Self::SkipOptionalPackages
            | Self::FrameworkVariants
            | Self::FrameworkSettings
            | Self::PlatformFiles
            | Self::PreferDockerfile
            | Self::ImageVolumes
            | Self::DeclaredVariables
            | Self::ValuesFromUsage
            | Self::CheckedDatabases
            | Self::CheckedPaths => Generation::Second,
            Self::BuiltDjangoSettings
            | Self::ContainerFiles
            | Self::SharedSettings
            | Self::KeepWebAddresses
            | Self::WholeDeclarations
            | Self::RetryOnlyConflicts
            | Self::PostgresClients
            | Self::OwnStart
            | Self::TemporaryDatabases
            | Self::SkipDictionaryKeys
            | Self::SwitchParsers
            | Self::VariableHelpers
            | Self::LdapHeaders
            | Self::OwnAddresses
            | Self::Postinstall
            | Self::VersionVariables => Generation::Third,
            Self::ResolvedCompose
            | Self::ImagesWithCode
            | Self::ImportInWorkers
            | Self::CronLimits
            | Self::BackgroundWork
            | Self::Workers
            | Self::PublicHosts
            | Self::SeededVolumes
            | Self::OwnDomains
            | Self::PhpLayouts
            | Self::RailsPackages
            | Self::ViteManifests
            | Self::FlaskPackages
            | Self::SlowVisitors
            | Self::ReuseBuilds => Generation::Fourth,
        }
    }
}

/// A set of rules, which includes all earlier sets. An application without a plan has none.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub enum Generation {
    /// Concludes an application's needs from its code.
    First,
    /// Adds workspaces, the files of other platforms, and decisions after the build.
    Second,
    /// Takes a project's container files as its plan.
    Third,
    /// Starts Gunicorn without `--preload`, and takes care of background work. New applications get it.
    #[default]
    Fourth,
}

impl Generation {
    /// Reads the value of a variable that names a generation. Returns none for `off`.
    pub fn parse(value: &str) -> Option<Self> {
        match value {
            "off" => None,
            FIRST_PLAN => Some(Self::First),
            THIRD_PLAN => Some(Self::Third),
            // A generation that this program lacks is closest to its newest.
            _ if value.parse::<u32>().is_ok_and(|number| number >= 4) => Some(Self::Fourth),
            // Released programs read any other value this way.
            _ => Some(Self::Second),
        }
    }

    /// The generation that the variables of a release record; none if it has no plan.
    pub fn of_release<'a>(variable: impl Fn(&str) -> Option<&'a str>) -> Option<Self> {
        // Older programs read only the first one or two of these variables.
        let mut value = variable(PLAN)?;
        if value == SECOND_PLAN {
            value = variable(RULES).unwrap_or(value);
            if value == THIRD_PLAN {
                value = variable(GENERATION).unwrap_or(value);
            }
        }
        Self::parse(value)
    }

    /// The variables that record the generation in a manifest.
    pub(crate) const fn variables(self) -> &'static [(&'static str, &'static str)] {
        match self {
            Self::First => &[(PLAN, FIRST_PLAN)],
            Self::Second => &[(PLAN, SECOND_PLAN)],
            Self::Third => &[(PLAN, SECOND_PLAN), (RULES, THIRD_PLAN)],
            Self::Fourth => &[(PLAN, SECOND_PLAN), (RULES, THIRD_PLAN), (GENERATION, FOURTH_PLAN)],
        }
    }

    pub(crate) fn has(self, rule: Rule) -> bool {
        self >= rule.since()
    }
}
