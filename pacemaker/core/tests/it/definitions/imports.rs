//! The values that an imported file must not replace.

use common::api::settings::SettingChange;
use common::secret::Secret;
use pacemaker_core::records::settings::{Sealed, Value};
use pacemaker_views::releases::imports::replaces_protected_value;

use super::generators::{outside_service, sealed};
use super::{DEFAULT, application, edit, manifest, type_name, world_with};

#[test]
fn import_replaces_no_secret_no_reference_and_no_variable_of_a_service() {
    let mut world = world_with(&manifest("", "env: {COLOR: red}", ""));
    edit(&mut world, |wanted| {
        let mut service = outside_service(0);
        service.env.insert("STORE_ADDRESS".to_owned(), "store".to_owned());
        wanted.services.push(service);
        wanted.variables.insert("SESSION".to_owned(), Value::Secret(sealed(1)));
        wanted.variables.insert("SITE".to_owned(), Value::Plain("${{app.hostname}}".to_owned()));
        wanted.variables.insert("LEVEL".to_owned(), Value::Plain("info".to_owned()));
    });

    for instance_type in [None, Some(type_name("web"))] {
        let is_skipped = |name: &str, value: &Sealed| {
            let change = SettingChange {
                name: name.parse().unwrap(),
                instance_type: instance_type.clone(),
                value: Some(Secret::new("imported".to_owned())),
                is_secret: true,
            };
            replaces_protected_value(&world.state, application(&world, DEFAULT), &change, value)
        };

        for name in ["SESSION", "SITE", "STORE_ADDRESS"] {
            assert!(is_skipped(name, &sealed(2)), "{name}");
        }
        for name in ["LEVEL", "COLOR", "NEW"] {
            assert!(!is_skipped(name, &sealed(2)), "{name}");
        }
        assert!(!is_skipped("SESSION", &sealed(1)), "an unchanged secret is not reported");
    }
}
