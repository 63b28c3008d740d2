//! The names and limits of the services that `pm deploy` suggests for a project, and that the pacemaker checks.

/// The setting that overrides the versions in a project's files, as in `python 3.12, node 24`.
pub const VERSIONS: &str = "PAASMAKER_VERSIONS";

/// The most databases of one project. Compose files have two or three.
pub const SERVICES_MAX: usize = 8;

/// The most text in the variables of all these databases together.
pub const SERVICE_VARIABLES_MAX_BYTES: usize = 16 * 1024;

/// The name of a Redis in which tasks wait. It has nightly backups, whatever its settings are.
pub const QUEUE_SERVICE: &str = "queue";

/// The variable with which a manifest marks a type whose background work previews do not start: a worker gets no instances
/// there until it is scaled, and any type loses its crons.
pub const SKIP_IN_PREVIEWS: &str = "PAASMAKER_SKIP_IN_PREVIEWS";

/// The variable that replaces a key in the code of a Django or Flask project.
pub const SECRET_KEY: &str = "SECRET_KEY";

/// The comment of the build command that does so for a sample key. The status looks for it in running manifests.
pub const SAMPLE_KEY_PURPOSE: &str = "replaces a sample key";

/// The comment in the manifest of an image whose code has a sample key. The status looks for it too.
pub const SAMPLE_KEY_IN_IMAGE: &str = "the image has a sample key";

/// The name of the pin that keeps the key in the code, although the variable is set.
pub const SECRET_KEY_PIN: &str = "secret key";

/// The directory of uploads, and the service that stores it if the cluster has shared storage.
pub const MEDIA: &str = "media";

/// The startup command that creates the directory [`MEDIA`], or links it to the service.
pub const LINK_MEDIA: &str =
    "if [ -d /data/media ] && [ ! -e media ]; then ln -s /data/media media; else mkdir -p media; fi";

/// The key of the services, which come last in a concluded manifest.
pub const SERVICES_KEY: &str = "services";
/// The key of notices about imported settings in the response to a deployment.
pub const SETTINGS_KEY: &str = "settings";

/// The variables with which the programs of format 7 recorded their newest rules in a manifest.
// Upgrade from format 7: its pacemakers need them, and its releases have them until their next deployment.
pub const FORMAT_7_PLAN: [(&str, &str); 3] =
    [("PAASMAKER_PLAN", "2"), ("PAASMAKER_RULES", "3"), ("PAASMAKER_GENERATION", "4")];

/// True for a variable of [`FORMAT_7_PLAN`].
pub fn records_generation(variable: &str) -> bool {
    FORMAT_7_PLAN.iter().any(|(name, _)| *name == variable)
}
