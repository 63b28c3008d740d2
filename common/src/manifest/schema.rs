//! The format as a JSON Schema (draft 2020-12), for editors and `pm app validate --schema`.
//!
//! It is generated from the same tables as the checks, and equally strict about keys. Rules that a schema cannot
//! express, such as unique names, are only in the checks.

use serde_json::{Map, Value, json};

use super::format::ROOT;
use super::limits::VARIABLES_MAX;
use super::rule::Rule;
use super::shape::{Key, List, Parameters, Plugin, Shape, Table, UnknownPlugins};

/// The schema of a manifest.
pub fn schema() -> Value {
    let mut schema = table(&ROOT);
    schema.insert("$schema".to_owned(), json!("https://json-schema.org/draft/2020-12/schema"));
    schema.insert("title".to_owned(), json!("Paasmaker manifest, format 1"));
    Value::Object(schema)
}

fn table(table: &Table) -> Map<String, Value> {
    let properties: Map<String, Value> = table.keys().map(|key| (key.name.to_owned(), property(key))).collect();

    let mut schema = Map::new();
    schema.insert("type".to_owned(), json!("object"));
    schema.insert("additionalProperties".to_owned(), json!(false));
    schema.insert("required".to_owned(), required_keys(table));
    schema.insert("properties".to_owned(), Value::Object(properties));

    if let Some((key, alternative)) = table.keys().find_map(|key| Some((key.name, key.unless?))) {
        let either = json!([{"required": [key]}, {"required": [alternative]}]);
        schema.insert("anyOf".to_owned(), either);
    }

    schema
}

fn required_keys(table: &Table) -> Value {
    table.keys().filter(|key| key.required && key.unless.is_none()).map(|key| json!(key.name)).collect()
}

fn property(key: &Key) -> Value {
    let mut schema = shape(&key.shape);
    let description = match key.without_effect {
        Some(reason) => format!("{} (No effect yet: {reason}.)", key.summary),
        None => key.summary.to_owned(),
    };
    schema.insert("description".to_owned(), json!(description));
    Value::Object(schema)
}

fn shape(shape: &Shape) -> Map<String, Value> {
    match shape {
        Shape::Map(inner) => table(inner),
        Shape::List(inner) => list(inner),
        Shape::OneOrList(inner) => object(json!({"anyOf": [self::shape(&inner.item_shape), list(inner)]})),
        Shape::Plugin(inner) => plugin(inner),
        Shape::Free | Shape::Parameters => object(json!({"type": "object"})),
        Shape::Text(rule) => text(rule, &[]),
        Shape::OptionalText(rule) => text(rule, &["null"]),
        Shape::Whole(range) => object(json!({
            "type": "integer", "minimum": range.start(), "maximum": range.end(),
        })),
        Shape::Boolean => object(json!({"type": "boolean"})),
        Shape::Word(words) => object(json!({"enum": words})),
        Shape::Pairs(_) => object(json!({
            "type": "object",
            "maxProperties": VARIABLES_MAX,
            "additionalProperties": {"type": ["string", "number", "boolean"]},
        })),
        Shape::Variables => object(json!({
            "type": "object",
            "maxProperties": VARIABLES_MAX,
            "propertyNames": {"pattern": "^(?!PM_)(?!PORT$)[A-Za-z_][A-Za-z0-9_]*$"},
            "additionalProperties": {"type": ["string", "number", "boolean"]},
        })),
    }
}

/// The schema of a string. It also accepts numbers and booleans if the rule allows a string that looks like them.
fn text(rule: &Rule, other_types: &[&str]) -> Map<String, Value> {
    let mut types = vec!["string"];
    if (rule.check)("1").is_ok() || (rule.check)("5.4").is_ok() {
        types.push("number");
    }
    if (rule.check)("true").is_ok() {
        types.push("boolean");
    }
    types.extend(other_types);

    let mut schema = object(json!({"type": types}));
    if let Some(pattern) = rule.pattern {
        schema.insert("pattern".to_owned(), json!(pattern));
    }
    schema
}

fn list(list: &List) -> Map<String, Value> {
    object(json!({
        "type": "array",
        "minItems": list.min,
        "maxItems": list.max,
        "items": shape(&list.item_shape),
    }))
}

/// The keys of a plugin entry. The parameters depend on the plugin.
fn plugin(plugin: &Plugin) -> Map<String, Value> {
    let mut schema = table(plugin.table);

    let names: Vec<&str> = plugin.known.iter().map(|known_plugin| known_plugin.name).collect();
    let name_schema = match plugin.others {
        UnknownPlugins::Refused => Some(json!({"enum": names})),
        UnknownPlugins::Kept if names.is_empty() => None,
        // The names come first, so that editors offer them.
        UnknownPlugins::Kept => Some(json!({"anyOf": [{"enum": names}, {"type": "string"}]})),
        UnknownPlugins::KeptOrNone => Some(json!({"type": ["string", "null"]})),
    };
    if let Some(name_schema) = name_schema
        && let Some(Value::Object(property)) =
            schema.get_mut("properties").and_then(|properties| properties.get_mut("plugin"))
    {
        property.remove("type");
        property.remove("pattern");
        property.extend(object(name_schema));
    }

    if plugin.others == UnknownPlugins::KeptOrNone {
        schema.insert("required".to_owned(), json!(["plugin"]));
    }

    let cases: Vec<Value> = plugin
        .known
        .iter()
        .filter_map(|known_plugin| match &known_plugin.parameters {
            Parameters::Table(parameters) => Some(case(known_plugin.name, parameters)),
            Parameters::Free => None,
        })
        .collect();
    if !cases.is_empty() {
        schema.insert("allOf".to_owned(), Value::Array(cases));
    }

    schema
}

fn case(name: &str, parameters: &Table) -> Value {
    let needs_parameters = parameters.keys().any(|key| key.required);
    json!({
        "if": {"properties": {"plugin": {"const": name}}, "required": ["plugin"]},
        "then": {
            "properties": {"parameters": table(parameters)},
            "required": if needs_parameters { json!(["parameters"]) } else { json!([]) },
        },
    })
}

fn object(value: Value) -> Map<String, Value> {
    match value {
        Value::Object(map) => map,
        Value::Null | Value::Bool(_) | Value::Number(_) | Value::String(_) | Value::Array(_) => Map::new(),
    }
}
