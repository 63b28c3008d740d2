//! New applications with a `Dockerfile` or a fixed port.

use common::application::VersionSpec;
use common::manifest;
use project::{Approach, DetectedProject};

use crate::projects::detect_as;

fn spec(project: &DetectedProject) -> VersionSpec {
    manifest::parse(&project.manifest).unwrap_or_else(|faults| panic!("{faults:?}\n{}", project.manifest)).spec
}

#[test]
fn only_new_projects_of_dotcloud_and_divio_get_their_fixed_port() {
    let dotcloud = [
        ("dotcloud.yml", "www: {type: nodejs, process: node server.js}"),
        ("server.js", "http.createServer().listen(8080)"),
    ];
    let divio = [(".aldryn", "{}"), ("Dockerfile", "FROM divio/base"), ("Procfile", "web: start web")];
    let port = |files, approach| spec(&detect_as(files, &[], approach).unwrap()).instance_types[0].sandbox.port;

    assert_eq!([port(&dotcloud[..], Approach::Best), port(&divio, Approach::Best)], [Some(8080), Some(80)]);
    assert_eq!([port(&dotcloud, Approach::Language), port(&divio, Approach::Language)], [None, None]);
}
