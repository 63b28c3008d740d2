//! The rules for routers in a manifest.

use common::manifest::parse;

fn manifest(keys: &str) -> String {
    let runtime = "runtime: {plugin: paasmaker.runtime.shell, version: 1, parameters: {launch_command: serve}}";
    format!("manifest: {{format: 1}}\napplication: {{name: shop}}\ninstances:\n  - {{name: web, {runtime}, {keys}}}\n")
}

#[test]
fn invalid_rule_is_refused_with_the_reason() {
    for (keys, cause) in [
        ("routes: [{path: /api, to: api}]", "there is no instance type"),
        ("routes: [{path: '/api/*', to: web}]", "without wildcards"),
        ("routes: [{path: /a/, to: web}], static: {/a: a}", "already in use"),
        ("redirects: ['/* /index.html 200']", "serves a file"),
        ("redirects: ['/help/* /help/v2/:splat']", "without end"),
        ("redirects: \"/a /b\\n/c\"", "line 2"),
        ("access: {networks: []}", "at least one"),
        ("access: {networks: 10.0.0.0/33}", "a range such as"),
        ("limits: {queue: 5}", "`concurrent`"),
        ("limits: {requests: 0/s}", "100/s"),
        ("tcp: 22", "need port 22"),
        ("tcp: 53/udp", "only `/tls`"),
        ("tcp: [25, 25/tls]", "already in use"),
        ("tcp: '2022:22'", "add `port`"),
        ("tcp: 25, standalone: true", "standalone"),
    ] {
        let faults = format!("{:?}", parse(&manifest(keys)).unwrap_err());

        assert!(faults.contains(cause), "{keys}: {faults}");
    }
}

#[test]
fn other_spellings_give_the_same_rules() {
    for (spelling, other_spelling) in [
        ("limits: {requests: 600/m}", "limits: {requests: 600r/min}"),
        ("tcp: [993/tls]", "tcp: 993/TLS"),
        ("access: {networks: [10.0.0.0/8]}", "access: {networks: 10.1.2.3/8}"),
        ("redirects: [/a /b, /c /d]", "redirects: \"/a /b\\n/c /d\\n\""),
    ] {
        assert_eq!(parse(&manifest(spelling)).unwrap(), parse(&manifest(other_spelling)).unwrap());
    }
}
