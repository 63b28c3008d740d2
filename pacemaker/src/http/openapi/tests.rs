//! Checks that the document is complete, and still has everything that the last release's document had.

use std::collections::BTreeSet;
use std::path::Path;
use std::sync::LazyLock;

use super::*;
use crate::http::table::endpoints;

static DOCUMENT: LazyLock<Value> = LazyLock::new(|| build(endpoints()));

#[test]
fn every_reference_in_the_document_resolves() {
    let text = DOCUMENT.to_string();
    for part in text.split("\"#/").skip(1) {
        let (pointer, _) = part.split_once('"').unwrap();
        assert!(DOCUMENT.pointer(&format!("/{pointer}")).is_some(), "{pointer}");
    }
}

#[test]
fn every_declared_endpoint_is_served() {
    let directory = Path::new(env!("CARGO_MANIFEST_DIR")).join("../common/src/api");
    let documented = DOCUMENT["paths"].as_object().unwrap();

    let mut count = 0;
    for file in std::fs::read_dir(directory).unwrap() {
        let source = std::fs::read_to_string(file.unwrap().path()).unwrap();
        let (source, _) = source.split_once("#[cfg(test)]").unwrap_or((&source, ""));
        // The start of an endpoint's declaration: `Endpoint::get("/v1/jobs"…`, perhaps with the path on a separate
        // line.
        let declared = source.split("Endpoint::").skip(1).filter_map(|rest| {
            let (method, rest) = rest.split_once('(')?;
            let path = rest.trim_start().strip_prefix('"')?.split('"').next()?;
            Some((method, path))
        });
        for (method, path) in declared {
            // Served by hearts, routers and nodes, not by pacemakers.
            let node_prefixes = ["/v1/heart/", "/v1/router/", "/v1/node/"];
            if !node_prefixes.iter().any(|prefix| path.starts_with(prefix)) {
                count += 1;
                let is_served = documented.get(path).is_some_and(|methods| methods.get(method).is_some());
                assert!(is_served, "{method} {path} is declared, but not in http/table.rs");
            }
        }
    }

    assert!(count > 40, "only {count} endpoints were found");
}

#[test]
fn operations_have_unique_names_and_typed_parameters() {
    let mut names = BTreeSet::new();
    for (path, methods) in DOCUMENT["paths"].as_object().unwrap() {
        for (method, operation) in methods.as_object().unwrap() {
            let name = operation["operationId"].as_str().unwrap();
            assert!(names.insert(name), "{name} twice");
            for parameter in operation["parameters"].as_array().unwrap() {
                let is_plain_text = parameter["schema"] == json!({ "type": "string" });
                let location = format!("{method} {path}: {parameter}");
                // A path parameter names a thing, so it has a type. Only search text is a plain string.
                assert!(!is_plain_text || parameter["in"] != "path", "{location}");
                let description = parameter["description"].as_str();
                assert!(parameter["in"] == "path" || description > Some(""), "{location}");
            }
        }
    }

    for name in ["delete_application", "put_package", "get_job_log", "get_readyz"] {
        assert!(names.contains(name), "{name} of {names:?}");
    }
}

#[test]
fn upload_headers_and_name_parameters_are_documented_correctly() {
    let workspace = &DOCUMENT["paths"]["/v1/workspaces/{workspace}"]["delete"]["parameters"];
    let upload = &DOCUMENT["paths"]["/v1/packages/{digest}"]["put"];
    let required_names: Vec<&str> = upload["parameters"]
        .as_array()
        .unwrap()
        .iter()
        .filter(|parameter| parameter["required"] == true)
        .map(|parameter| parameter["name"].as_str().unwrap())
        .collect();

    let reference = workspace[0]["schema"]["$ref"].as_str().unwrap();
    let schema = DOCUMENT.pointer(reference.trim_start_matches('#')).unwrap();
    assert_eq!(schema["type"], "string");
    assert_eq!([&workspace[1]["name"], &workspace[2]["name"]], ["PM-Confirms", "Idempotency-Key"]);
    assert_eq!(required_names, ["digest", "Upload-Offset", "Upload-Length"]);
    for status in ["202", "409"] {
        let headers = &upload["responses"][status]["headers"];
        assert_eq!(headers["Upload-Offset"]["schema"]["type"], "integer");
    }
}

/// Clients that were written for the last release must keep working.
#[test]
fn released_api_is_still_supported() {
    let text = testing::Released::SEVENTH.text("openapi.json").unwrap();
    let old = serde_json::from_str(&text).unwrap();
    let mut comparison = Comparison { old: &old, new: &DOCUMENT, missing: Vec::new() };

    comparison.compare_paths();

    assert_eq!(comparison.missing, [""; 0]);
}

/// Compares two documents, and collects what the new one lacks.
struct Comparison<'a> {
    old: &'a Value,
    new: &'a Value,
    missing: Vec<String>,
}

/// Whether a schema belongs to a request or an answer.
#[derive(Clone, Copy, PartialEq)]
enum Direction {
    Request,
    Answer,
}

impl Comparison<'_> {
    fn compare_paths(&mut self) {
        for (path, methods) in self.old["paths"].as_object().unwrap() {
            for (method, old) in methods.as_object().unwrap() {
                let location = format!("{method} {path}");
                match self.new["paths"][path].get(method) {
                    Some(new) => self.compare_operation(old, new, &location),
                    None => self.missing.push(location),
                }
            }
        }
    }

    fn compare_operation(&mut self, old: &Value, new: &Value, location: &str) {
        let names = |operation: &Value| -> BTreeSet<String> {
            operation["parameters"]
                .as_array()
                .unwrap()
                .iter()
                .map(|parameter| format!("{}: {}", parameter["in"], parameter["name"]).to_ascii_lowercase())
                .collect()
        };

        for name in names(old).difference(&names(new)) {
            self.missing.push(format!("{location}, {name}"));
        }
        self.compare_content(&old["requestBody"], &new["requestBody"], Direction::Request, location);

        for (status, response) in old["responses"].as_object().unwrap() {
            let new_response = &new["responses"][status];
            if new_response.is_null() {
                self.missing.push(format!("{location}, {status}"));
            } else if location.starts_with("head") {
                // Responses to HEAD have no bodies, whatever the document says.
            } else {
                self.compare_content(response, new_response, Direction::Answer, &format!("{location}, {status}"));
            }
        }
    }

    fn compare_content(&mut self, old: &Value, new: &Value, direction: Direction, location: &str) {
        let old = resolve(self.old, old);
        let new = resolve(self.new, new);
        for (media_type, content) in old["content"].as_object().into_iter().flatten() {
            match new["content"].get(media_type) {
                Some(new_content) => {
                    self.compare_schema((&content["schema"], &new_content["schema"]), direction, location, 0);
                }
                None => self.missing.push(format!("{location}, {media_type}")),
            }
        }
    }

    fn compare_schema(&mut self, (old, new): (&Value, &Value), direction: Direction, location: &str, depth: usize) {
        /// Deeper than any schema that does not contain itself.
        const DEPTH_MAX: usize = 24;
        let old = resolve(self.old, old);
        let new = resolve(self.new, new);
        if depth > DEPTH_MAX || old.is_null() {
            return;
        }

        for text in texts(old).difference(&texts(new)) {
            self.missing.push(format!("{location} = {text}"));
        }

        let required = |schema: &Value| -> BTreeSet<String> {
            schema["required"].as_array().into_iter().flatten().map(|name| name.as_str().unwrap().to_owned()).collect()
        };
        let old_required = required(old);
        let new_required = required(new);
        let changed = match direction {
            Direction::Request => new_required.difference(&old_required),
            Direction::Answer => old_required.difference(&new_required),
        };
        for name in changed {
            self.missing.push(format!("{location}.{name} is required in one only"));
        }

        for (name, property) in old["properties"].as_object().into_iter().flatten() {
            let location = format!("{location}.{name}");
            match new["properties"].get(name) {
                Some(new_property) => self.compare_schema((property, new_property), direction, &location, depth + 1),
                None => self.missing.push(location),
            }
        }
        for part in ["items", "additionalProperties"] {
            self.compare_schema((&old[part], &new[part]), direction, &format!("{location}[]"), depth + 1);
        }
        for (index, choice) in old["anyOf"].as_array().into_iter().flatten().enumerate() {
            self.compare_schema((choice, &new["anyOf"][index]), direction, location, depth + 1);
        }

        let has_become_optional = direction == Direction::Request && new["type"] == json!([old["type"], "null"]);
        if old["type"] != new["type"] && !has_become_optional && old.get("type").is_some() {
            self.missing.push(format!("{location}: {}", old["type"]));
        }
    }
}

/// Resolves a reference; returns anything else unchanged.
fn resolve<'a>(document: &'a Value, value: &'a Value) -> &'a Value {
    match value["$ref"].as_str() {
        Some(reference) => document.pointer(reference.trim_start_matches('#')).unwrap(),
        None => value,
    }
}

/// The string constants that a schema allows.
fn texts(schema: &Value) -> BTreeSet<&str> {
    let choices = schema["oneOf"].as_array().into_iter().flatten().filter_map(|choice| choice["const"].as_str());
    choices.chain(schema["enum"].as_array().into_iter().flatten().filter_map(Value::as_str)).collect()
}
