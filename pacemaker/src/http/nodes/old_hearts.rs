//! Keeps hearts of earlier releases from starting processes without the shared directories or kept paths that
//! they need.

use common::api::RELEASE;
use common::application::ShellScript;
use common::assignment::Assignment;
use common::protocol::ProtocolVersion;
use http::HeaderMap;

/// Such a heart ignores `shared_directories` and `keep`, but it runs scripts, and reports their output.
const REFUSAL: &str = "echo 'the pm of this node is too old for shared directories and kept paths: upgrade it' >&2; exit 1";

/// Makes every process with either of them fail at its start, if the heart that sent this request is too old.
pub(super) fn refuse_new_directories(assignment: &mut Assignment, request: &HeaderMap) {
    let protocol = request.get(RELEASE).and_then(|value| value.to_str().ok());
    if ProtocolVersion::from_header(protocol) >= ProtocolVersion::THIRD {
        return;
    }
    let instances = assignment.instances.iter_mut();
    let instances = instances.map(|one| {
        (
            one.keep.is_some() || !one.shared_directories.is_empty(),
            &mut one.startup,
        )
    });
    let builds = assignment.builds.iter_mut();
    let builds = builds.map(|one| {
        (
            one.keep.is_some() || !one.shared_directories.is_empty(),
            &mut one.scripts,
        )
    });
    for (is_too_new, scripts) in instances.chain(builds) {
        if is_too_new {
            *scripts = vec![ShellScript {
                commands: vec![REFUSAL.to_owned()],
            }];
        }
    }
}
