//! The environment of processes, which inherits nothing from the agent.
//!
//! Three layers, where later ones win: the variables of a plain machine, those of the application, and those of the
//! platform (manifest.md, "What a process sees").

use std::collections::BTreeMap;
use std::path::PathBuf;

use common::assignment::{AssignedBuild, AssignedInstance, ServiceCredentials, Subject};
use common::id::InstanceTypeName;
use serde_json::Value;

use super::shim::{METADATA_VARIABLE, Secrets};
use crate::machine::directories::WorkDirectory;

/// The default `PATH`.
const DEFAULT_PATH: &str = "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin";

/// The default `LANG`: text is UTF-8, and messages are not translated.
const DEFAULT_LANG: &str = "C.UTF-8";

/// Where Debian, Red Hat and SUSE keep the certificate authorities.
const CA_BUNDLES: [&str; 3] =
    ["/etc/ssl/certs/ca-certificates.crt", "/etc/pki/tls/certs/ca-bundle.crt", "/etc/ssl/ca-bundle.pem"];
/// Variables that applications cannot set.
const RESERVED_VARIABLES: [&str; 9] = [
    "PM_PORT",
    "PM_METADATA",
    "PM_SERVICES",
    "PM_INSTANCE",
    "PM_INSTANCE_TYPE",
    "PM_RUN",
    "PM_CRON_KEY",
    "PM_URLS",
    "PM_PUBLIC_URL",
];

/// The directories of a process, as it sees them.
#[derive(Clone, Debug)]
pub(crate) struct ProcessPaths {
    /// The package.
    pub(crate) home: PathBuf,
    /// The directory for temporary files.
    pub(crate) temporary: PathBuf,
    /// The file with the certificate authorities that the machine trusts.
    pub(crate) ca_bundle: Option<&'static str>,
}

impl ProcessPaths {
    /// The directories in a sandbox with this home; without a home, the directories as the heart sees them.
    pub(crate) fn of(home: Option<&str>, directory: &WorkDirectory) -> Self {
        let ca_bundle = CA_BUNDLES.into_iter().find(|file| std::path::Path::new(file).exists());
        match home {
            Some(home) => Self { ca_bundle, home: home.into(), temporary: "/tmp".into() },
            None => Self { ca_bundle, home: directory.code(), temporary: directory.temporary() },
        }
    }
}

/// The environment of a script of the platform, which gets none of the application's variables.
pub(crate) fn for_own_script(subject: &Subject, path: &str) -> BTreeMap<String, String> {
    let owner = serde_json::json!({
        "application": { "name": subject.application, "workspace_stub": subject.workspace_stub },
    });
    BTreeMap::from([("PATH".to_owned(), path.to_owned()), (METADATA_VARIABLE.to_owned(), owner.to_string())])
}

/// The environment of an instance's process and of its startup commands.
pub(crate) fn for_instance(
    assigned: &AssignedInstance,
    port: Option<u16>,
    node_tags: &BTreeMap<String, Value>,
    paths: &ProcessPaths,
) -> BTreeMap<String, String> {
    let mut environment = base(&assigned.env, paths);
    add_platform_vars(&mut environment, &assigned.subject, &assigned.services, node_tags);
    environment.insert("PM_INSTANCE".to_owned(), assigned.id.to_string());
    environment.insert("PM_INSTANCE_TYPE".to_owned(), assigned.instance_type.to_string());

    if let Some(url) = assigned.subject.urls.get(&assigned.instance_type) {
        environment.insert("PM_PUBLIC_URL".to_owned(), url.clone());
    }
    if let Some(key) = &assigned.cron_key {
        environment.insert("PM_CRON_KEY".to_owned(), key.reveal().to_owned());
    }
    if let Some(port) = port {
        environment.insert("PM_PORT".to_owned(), port.to_string());
        if !has_own_port(assigned) {
            environment.insert("PORT".to_owned(), port.to_string());
        }
    }

    environment
}

/// True for an image with `environment` that needs no `PORT` from us. For some images, `PORT` is the port of their
/// database.
fn has_own_port(assigned: &AssignedInstance) -> bool {
    let has_environment = assigned.runtime.image().is_some_and(|image| image.container.environment.is_some());
    let has_port =
        assigned.network.as_ref().is_some_and(|network| network.port.is_some() || assigned.env.contains_key("PORT"));
    has_environment && has_port
}

/// The environment of a build's commands.
pub(crate) fn for_build(
    assigned: &AssignedBuild,
    instance_type: Option<&InstanceTypeName>,
    node_tags: &BTreeMap<String, Value>,
    paths: &ProcessPaths,
) -> BTreeMap<String, String> {
    let mut environment = base(&assigned.env, paths);
    add_platform_vars(&mut environment, &assigned.subject, &assigned.services, node_tags);
    if let Some(instance_type) = instance_type {
        environment.insert("PM_INSTANCE_TYPE".to_owned(), instance_type.to_string());
    }

    // Poetry downloads with Requests, which ignores `SSL_CERT_FILE`. Instances do not get this variable, because it
    // would override the authorities that their code chooses for a session.
    if let Some(ca_bundle) = paths.ca_bundle {
        environment.entry("REQUESTS_CA_BUNDLE".to_owned()).or_insert_with(|| ca_bundle.to_owned());
    }
    environment
}

/// The secret values of an instance, which must be masked.
pub(crate) fn secrets_of(assigned: &AssignedInstance) -> Secrets {
    let mut environment = assigned.env.clone();
    add_platform_vars(&mut environment, &assigned.subject, &assigned.services, &BTreeMap::new());
    if let Some(key) = &assigned.cron_key {
        environment.insert("PM_CRON_KEY".to_owned(), key.reveal().to_owned());
    }
    Secrets::extract_from(&mut environment, &assigned.secrets)
}

/// The variables of a plain machine.
pub(crate) fn machine(paths: &ProcessPaths) -> BTreeMap<String, String> {
    let mut environment = BTreeMap::from([
        ("PATH".to_owned(), DEFAULT_PATH.to_owned()),
        ("LANG".to_owned(), DEFAULT_LANG.to_owned()),
        ("HOME".to_owned(), paths.home.to_string_lossy().into_owned()),
        ("TMPDIR".to_owned(), paths.temporary.to_string_lossy().into_owned()),
    ]);

    if let Some(ca_bundle) = paths.ca_bundle {
        // Without these variables, Node.js and uv trust only their own lists of certificate authorities.
        for name in ["SSL_CERT_FILE", "NODE_EXTRA_CA_CERTS"] {
            environment.insert(name.to_owned(), ca_bundle.to_owned());
        }
    }
    environment
}

fn base(application: &BTreeMap<String, String>, paths: &ProcessPaths) -> BTreeMap<String, String> {
    let mut environment = machine(paths);
    let allowed = application.iter().filter(|(name, _)| !RESERVED_VARIABLES.contains(&name.as_str()));
    environment.extend(allowed.map(|(name, value)| (name.clone(), value.clone())));
    environment
}

fn add_platform_vars(
    environment: &mut BTreeMap<String, String>,
    subject: &Subject,
    services: &ServiceCredentials,
    node_tags: &BTreeMap<String, Value>,
) {
    environment.insert(METADATA_VARIABLE.to_owned(), subject.metadata(node_tags).to_string());

    let services: serde_json::Map<String, Value> =
        services.iter().map(|(name, credentials)| (name.clone(), credentials.reveal().clone())).collect();
    environment.insert("PM_SERVICES".to_owned(), Value::Object(services).to_string());

    if !subject.urls.is_empty() {
        let urls = subject.urls.iter().map(|(name, url)| (name.to_string(), Value::from(url.clone())));
        let urls = Value::Object(urls.collect());
        environment.insert("PM_URLS".to_owned(), urls.to_string());
    }
}

#[cfg(test)]
mod tests {
    use common::secret::Secret;

    use super::*;
    use crate::tests::samples;

    fn directory() -> ProcessPaths {
        let directory = WorkDirectory::at(PathBuf::from("/data/instances/1"));
        ProcessPaths { ca_bundle: None, ..ProcessPaths::of(None, &directory) }
    }

    #[test]
    fn process_gets_platform_variables_and_inherits_none_from_the_heart() {
        let mut assigned = samples::instance(1);
        assigned.env = BTreeMap::from([("WORKERS".to_owned(), "4".to_owned())]);

        let environment = for_instance(&assigned, Some(20_000), &BTreeMap::new(), &directory());

        let names: Vec<&str> = environment.keys().map(String::as_str).collect();
        assert_eq!(
            names,
            [
                "HOME",
                "LANG",
                "PATH",
                "PM_INSTANCE",
                "PM_INSTANCE_TYPE",
                "PM_METADATA",
                "PM_PORT",
                "PM_SERVICES",
                "PORT",
                "TMPDIR",
                "WORKERS"
            ]
        );
        assert_eq!(environment["PM_PORT"], "20000");
        assert_eq!(environment["PORT"], "20000");
        assert_eq!(environment["PM_SERVICES"], "{}");
        assert_eq!(environment["HOME"], "/data/instances/1/code");
    }

    #[test]
    fn an_application_replaces_the_path_but_not_the_platforms_variables() {
        let mut assigned = samples::instance(1);
        assigned.env = [
            ("PATH", "/opt/bin"),
            ("PORT", "80"),
            ("PM_PORT", "80"),
            ("PM_METADATA", "mine"),
            ("PM_RUN", "mine"),
            ("PM_CRON_KEY", "mine"),
        ]
        .map(|(name, value)| (name.to_owned(), value.to_owned()))
        .into();

        let environment = for_instance(&assigned, Some(20_000), &BTreeMap::new(), &directory());

        assert_eq!(environment["PATH"], "/opt/bin");
        assert_eq!(environment["PORT"], "20000");
        assert_eq!(environment["PM_PORT"], "20000");
        assert!(environment["PM_METADATA"].starts_with('{'));
        assert!(!environment.contains_key("PM_RUN"));
        assert!(!environment.contains_key("PM_CRON_KEY"));
    }

    #[test]
    fn release_with_crons_gets_the_cron_signing_key() {
        let mut assigned = samples::instance(1);
        assigned.cron_key = Some(Secret::new("00ff".to_owned()));

        let environment = for_instance(&assigned, Some(20_000), &BTreeMap::new(), &directory());

        assert_eq!(environment["PM_CRON_KEY"], "00ff");
    }

    #[test]
    fn a_standalone_process_has_no_port() {
        let environment = for_instance(&samples::instance(1), None, &BTreeMap::new(), &directory());

        assert!(!environment.contains_key("PM_PORT"));
        assert!(!environment.contains_key("PORT"));
    }

    #[test]
    fn metadata_carries_the_tags_of_node_and_workspace() {
        let tags = BTreeMap::from([("disk".to_owned(), Value::from("ssd"))]);

        let environment = for_instance(&samples::instance(1), Some(1), &tags, &directory());

        let metadata: Value = serde_json::from_str(&environment["PM_METADATA"]).unwrap();
        assert_eq!(metadata["node"]["disk"], "ssd");
        assert_eq!(metadata["workspace"], serde_json::json!({}));
        assert_eq!(metadata["application"]["version_id"], 7);
    }

    #[test]
    fn poetry_trusts_the_authorities_of_the_machine_in_a_build() {
        let paths = ProcessPaths { ca_bundle: Some("/etc/ssl/ca-bundle.pem"), ..directory() };

        let build = for_build(&samples::build(3), None, &BTreeMap::new(), &paths);
        let instance = for_instance(&samples::instance(1), None, &BTreeMap::new(), &paths);

        assert_eq!(build["REQUESTS_CA_BUNDLE"], "/etc/ssl/ca-bundle.pem");
        assert!(!instance.contains_key("REQUESTS_CA_BUNDLE"));
    }

    #[test]
    fn a_build_sees_neither_port_nor_instance() {
        let environment = for_build(&samples::build(3), None, &BTreeMap::new(), &directory());

        assert!(environment.contains_key("PM_METADATA"));
        assert!(environment.contains_key("PM_SERVICES"));
        for name in ["PM_PORT", "PORT", "PM_INSTANCE", "PM_INSTANCE_TYPE"] {
            assert!(!environment.contains_key(name), "{name}");
        }
    }
}
