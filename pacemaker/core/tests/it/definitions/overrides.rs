//! The keys of a manifest that `pm set` replaces.

use common::application::VersionSpec;
use common::manifest::{Fault, parse, parse_with};
use pacemaker_core::records::definitions::Definition;
use pacemaker_views::definition::compile;

use super::{manifest, type_name};

/// Reads a manifest whose type `web` has one more line, and an override.
fn read_with_override(line: &str, key: &str, value: &str) -> Result<VersionSpec, Vec<Fault>> {
    parse_with(&manifest("", line, ""), &with_override(key, value).overrides).map(|checked| checked.spec)
}

fn with_override(key: &str, value: &str) -> Definition {
    let mut definition = Definition::default();
    compile::set_key(&mut definition, &type_name("web"), key, Some(value)).unwrap();
    definition
}

#[test]
fn an_override_has_the_effect_of_editing_the_manifest() {
    for (line, key, value, edited) in [
        ("", "health", "/up", "health: {path: /up}"),
        ("limits: {cpu: 2}", "memory", "1G", "limits: {cpu: 2, memory: 1G}"),
        ("health: {path: /up}", "health", "off", ""),
        ("limits: {cpu: 2, memory: 1G}", "memory", "OFF", "limits: {cpu: 2}"),
        ("", "scale.max", "off", ""),
        // M2
        ("", "https.redirect", "true", "https: {redirect: true}"),
        ("https: {redirect: true}", "hsts", "1y", "https: {redirect: true, hsts: 1y}"),
        ("https: {redirect: true}", "HTTPS.Redirect", "off", ""),
        ("", "timeouts.answer", "5m", "timeouts: {answer: 5m}"),
        ("", "timeouts.idle", "2h", "timeouts: {idle: 2h}"),
        ("", "compress", "true", "compress: true"),
        ("compress: true", "compress", "off", ""),
        ("", "buffer_uploads", "true", "buffer_uploads: true"),
        ("buffer_uploads: true", "buffer-uploads", "false", ""),
        ("buffer_uploads: true", "buffer_uploads", "off", ""),
        ("", "stop.signal", "QUIT", "stop: {signal: QUIT}"),
        ("stop: {signal: INT}", "stop_grace_period", "2m", "stop: {signal: INT, grace: 2m}"),
    ] {
        let spec = read_with_override(line, key, value).unwrap();

        assert_eq!(spec, parse(&manifest("", edited, "")).unwrap().spec, "{key}={value}");
    }
}

#[test]
fn unknown_keys_and_invalid_values_are_refused() {
    let unknown = compile::set_key(&mut Definition::default(), &type_name("web"), "hostnames", Some("example.com"));

    assert!(unknown.unwrap_err().message.contains("cannot be set"));
    for (key, value) in [("limits.memroy", "1G"), ("memory", "plenty"), ("stop.signal", "STOP"), ("port", "70000")] {
        assert!(read_with_override("", key, value).is_err(), "{key}={value}");
    }
}

#[test]
fn keep_warm_of_an_override_wins_over_the_manifest() {
    for (line, value, expected) in [
        ("", None, None),
        ("keep_warm: false", None, Some(false)),
        ("keep_warm: true", None, Some(true)),
        ("", Some("off"), Some(false)),
        ("", Some("true"), Some(true)),
        ("keep_warm: true", Some("false"), Some(false)),
        ("keep_warm: false", Some("true"), Some(true)),
    ] {
        let overrides = value.map(|value| with_override("keep-warm", value).overrides).unwrap_or_default();
        let text = manifest(line, "", "");

        let spec = parse_with(&text, &overrides).unwrap().spec;

        assert_eq!(spec.stops_previous_release, expected == Some(false), "{line} with {value:?}");
        assert_eq!(common::manifest::keeps_warm(&text, &overrides), expected == Some(true), "{line} with {value:?}");
        assert!(!spec.skips_comparison);
    }
}

#[test]
fn key_of_the_application_is_removed_through_any_type() {
    let mut wanted = with_override("keep_warm", "false");

    compile::set_key(&mut wanted, &type_name("worker"), "keep_warm", None).unwrap();

    assert!(wanted.overrides.is_empty(), "{:?}", wanted.overrides);
}
