//! Common mistakes in YAML. Each is reported at its position, with what to write instead.

use common::manifest::{Fault, parse, render_faults};

const TEXT: &str = r#"manifest:
  format: 1
application:
  name: shop
instances:
  - name: web
    runtime:
      plugin: paasmaker.runtime.shell
      version: 1
      parameters:
        launch_command: "python3 app.py --port=%(port)d"
    hostnames: [shop.example.com]
"#;

/// The YAML parser's own terms, which no message may contain.
const LIBRARY_JARGON: [&str; 6] = ["expected key", "block mapping", "flow", "scalar", "indicator", "context"];

/// The last fault in `TEXT` after `from` is replaced with `to`. Also asserts that no fault contains jargon.
fn fault_with(from: &str, to: &str) -> Fault {
    assert!(TEXT.contains(from), "{from}");
    let text = TEXT.replacen(from, to, 1);
    let mut faults = parse(&text).expect_err(&text);

    for fault in &faults {
        let message = &fault.message;
        let has_jargon = LIBRARY_JARGON.iter().any(|word| message.contains(word));
        assert!(!has_jargon, "{}", render_faults("manifest.yml", &text, &faults));
    }

    faults.pop().unwrap()
}

/// Checks the advice for a launch command whose quotation marks are missing or wrong.
fn check_command(written: &str, intended: &str) {
    let fault = fault_with(r#""python3 app.py --port=%(port)d""#, written);
    assert_eq!((fault.line, fault.column), (11, 25), "{written}: {fault:?}");
    let advice = format!("write `launch_command: {intended}`");
    assert!(fault.message.contains(&advice), "{written}: {fault:?}");
}

fn check(from: &str, to: &str, location: (u32, u32), message: &str) {
    let fault = fault_with(from, to);
    assert!(fault.message.contains(message), "{to}: {fault:?}");
    assert_eq!((fault.line, fault.column), location, "{to}: {fault:?}");
}

#[test]
fn error_for_text_that_needs_quotes_shows_the_quoted_form() {
    for text in [
        "%(port)d x",
        "@daily",
        "* * * * *",
        "*/5 * * * *",
        "`date` x",
        "[a] x",
        "| x",
        "> x",
        "? x",
        "- x",
        ", x",
        "] x",
        "} x",
        "foo: bar",
        "foo bar:",
        "python3 -m http.server: 8000",
    ] {
        check_command(text, &format!("\"{text}\""));
    }

    let braces = "text that begins with `{` or `[` must be in quotation marks";
    check(r#""python3 app.py --port=%(port)d""#, "{{port}} x", (11, 26), braces);
    check_command(r#""python3" app.py"#, r#"'"python3" app.py'"#);
    check_command("'python3' app.py", r#""'python3' app.py""#);
    check_command(r#""C:\Users\x""#, r"'C:\Users\x'");
    check_command(r#""a \q""#, r"'a \q'");
}

#[test]
fn error_for_an_unquoted_runspec_shows_the_quoted_form() {
    for (crons, column) in [
        ("crons:\n      - runspec: */5 * * * *\n        uri: /", 18),
        ("crons:\n      - {runspec: */5 * * * *, uri: /}", 19),
    ] {
        check(
            "hostnames: [shop.example.com]",
            crons,
            (13, column),
            "text that begins with `*` must be in quotation marks; write `runspec: \"*/5 * * * *\"`",
        );
    }
}

#[test]
fn missing_spaces_and_colons_are_reported() {
    let missing_space = "a space is missing after the colon; write `";
    check("name: shop", "name:shop", (4, 3), &format!("{missing_space}name: shop`"));
    check("name: shop", "name:shop\n  env: {A: b}", (4, 3), missing_space);
    check("format: 1", "format:1", (2, 3), missing_space);
    check("version: 1", "version:1", (9, 7), missing_space);
    check("plugin: paas", "plugin:paas", (8, 7), missing_space);
    check("- name: web", "-name: web", (6, 3), "write `- name: web`");

    let missing_colon = "this line has no colon";
    check("name: shop", "name shop\n  env: {A: b}", (4, 3), missing_colon);
    check("application:", "application", (3, 1), missing_colon);
    check("name: shop", "name = shop", (4, 3), "write `name: shop`");
    check("name: shop", "name: shop\n  env:\n    A=b", (6, 5), "write `A: b`");
    check(r#""python3 app.py --port=%(port)d""#, "|\n  python3 app.py", (12, 3), missing_colon);
}

#[test]
fn wrong_indentation_is_reported() {
    check("      version", "     version", (9, 6), "begins in column 6, but the keys above");
    check("      version", "       version", (9, 8), "begin in columns 1, 3, 5, 7");
    check("    hostnames", "   hostnames", (12, 4), "begins in column 4");
    check("application:", " application:", (3, 2), "begin in columns 1, 3");
    check("manifest:", "  manifest:", (3, 1), "begin in column 3");
}

#[test]
fn unclosed_bracket_or_quote_is_reported_where_it_opens() {
    check("com]\n", "com\n", (12, 16), "`[` is opened here and not closed");
    check("com]\n", "com\n    standalone: true\n", (12, 16), "`[` is opened here");
    check("name: shop", "name: shop\n  env: {A: b", (5, 8), "`{` is opened here");
    check("(port)d\"", "(port)d", (11, 25), "`\"` is opened here");
    check("\"python3 app.py --port=%(port)d\"", "'python3", (11, 25), "`'` is opened here");
}

#[test]
fn paste_leftovers_and_merge_conflicts_are_reported() {
    check("manifest:", "```yaml\nmanifest:", (1, 1), "remove it");
    check("manifest:", "<!DOCTYPE html>\n<html>", (1, 1), "this is a web page");
    let conflict = "<<<<<<< HEAD\n  name: shop\n=======\n  name: b\n>>>>>>> b";
    check("  name: shop", conflict, (4, 1), "a merge conflict");
    check("name: shop", "\"name\": \"shop\",", (4, 11), "YAML has no comma");
}

#[test]
fn lookalike_characters_and_syntax_are_reported() {
    check("name: shop", "name:\u{a0}shop", (4, 3), "a no-break space");
    check("  name: shop", "\u{a0}\u{a0}name: shop", (4, 1), "a no-break space");
    check("name: shop", "name： shop", (4, 3), "a full-width colon");
    check("name: shop", "name: “shop”", (4, 9), "its curly quotation marks");
    check("[shop.example.com]", "a.com, b.com", (12, 16), "a list, such as `[a.com, b.com]`");
}
