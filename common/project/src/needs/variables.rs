//! Finds the variables that a project reads: in its code, and in files such as `.env.example`.

use std::collections::BTreeMap;

use common::manifest::{runtime, variable_name};
use common::pattern::{capture, pattern};

use super::Survey;
use crate::evidence::code::{File, Match, expression, literals};
use crate::source::Source;

/// The file in which Varlock declares variables.
pub(super) const SCHEMA: &str = ".env.schema";

/// The most variables that are considered. Large applications have a few hundred.
const VARIABLES_MAX: usize = 1000;

/// The most classes with settings that are read in one file.
const CLASSES_MAX: usize = 50;

/// A variable, as a project's files describe it.
#[derive(Clone, Debug, Default)]
pub(super) struct Variable {
    /// The first place that names it.
    pub(super) place: String,
    /// The line of code that first reads the variable; empty if only an example names it.
    pub(super) line: String,
    /// The value that the application falls back to; empty if the default is not a literal. It may be secret.
    pub(super) default: Option<String>,
    /// The code that computes the default.
    pub(super) fallback: String,
    /// The value in an example file.
    pub(super) example: Option<String>,
    /// True if the application cannot start without it.
    pub(super) is_required: bool,
}

impl Variable {
    /// Values that show what kind of value it takes.
    pub(super) fn samples(&self) -> impl Iterator<Item = &str> {
        self.example.iter().chain(&self.default).map(String::as_str)
    }
}

/// The variables by their names.
pub(super) type Variables = BTreeMap<String, Variable>;

pub(super) fn find(survey: &Survey<'_>) -> Variables {
    let mut variables = Variables::new();
    for file in &survey.code.0 {
        add_reads(survey, file, &mut variables);
        match survey.language {
            runtime::PYTHON => add_settings_classes(file, &mut variables),
            runtime::NODE => add_lists(survey, file, &mut variables),
            _ => {}
        }
    }

    for file in examples(survey.source) {
        for FileVariable { place, name, value } in read_file(survey.source, file) {
            if let Some(variable) = entry(&mut variables, &name, || place) {
                variable.example.get_or_insert(value);
            }
        }
    }

    add_declared(survey, &mut variables);

    // A `.env` that git does not ignore is deployed, and the application's library for such files loads it.
    let ignored = [".gitignore", ".pmignore"].map(|file| survey.source.text(file).unwrap_or_default());
    if !pattern!(r"(?m)^\s*(\*\*)?/?\*?\.env\*?\s*$").is_match(&ignored.join("\n")) {
        for FileVariable { name, value, .. } in read_file(survey.source, ".env") {
            if let Some(variable) = variables.get_mut(&name) {
                variable.default = Some(value);
                variable.is_required = false;
            }
        }
    }

    variables
}

/// Adds the variables of `app.json` and of Varlock's schema, which the code may read with a helper.
fn add_declared(survey: &Survey<'_>, variables: &mut Variables) {
    let text = survey.source.text("app.json").unwrap_or_default();
    for key in pattern!(r#""(\w*(?:DATABASE|DB|REDIS)_UR[IL])"\s*:"#).captures_iter(&text) {
        let before = text.split_at(key.get_match().end()).0;
        let place = || format!("app.json:{}", before.lines().count());
        if let Some(variable) = entry(variables, &key[1], place)
            && variable.line.is_empty()
        {
            key[1].clone_into(&mut variable.line);
        }
    }

    let schema = survey.source.text(SCHEMA).unwrap_or_default();
    let are_required = schema.contains("@defaultRequired=true") && !schema.contains("@optional");
    for FileVariable { place, name, value } in read_file(survey.source, SCHEMA) {
        if value.is_empty()
            && let Some(variable) = entry(variables, &name, || place)
        {
            variable.is_required |= are_required;
            variable.line = name;
        }
    }
}

/// The files with examples of variables.
pub(super) fn examples<'a>(source: &Source<'a>) -> impl Iterator<Item = &'a String> {
    let names = pattern!(
        r"(?i)^\.?(env([._-](local|prod|production))?[._-](example|sample|template|dist)|(example|sample|template)\.env)(\.txt)?$"
    );
    source.paths.iter().filter(|path| names.is_match(path))
}

/// A variable in a file such as `.env.example`.
pub(super) struct FileVariable {
    /// The file and the line.
    place: String,
    pub(super) name: String,
    value: String,
}

/// The variables in a file. Examples have lines that are not valid, which are skipped.
pub(super) fn read_file(source: &Source<'_>, file: &str) -> Vec<FileVariable> {
    let text = source.text(file).unwrap_or_default();
    let lines = (1_u32..).zip(text.lines());
    lines
        .filter_map(|(number, line)| {
            let (name, value) = (source.parse_variables)(line).ok()?.pop_first()?;
            Some(FileVariable { place: format!("{file}:{number}"), name, value })
        })
        .collect()
}

fn entry<'a>(variables: &'a mut Variables, name: &str, place: impl FnOnce() -> String) -> Option<&'a mut Variable> {
    let is_valid = name == "PORT" || variable_name(name).is_ok();
    let has_room = variables.len() < VARIABLES_MAX || variables.contains_key(name);
    if !is_valid || !has_room {
        return None;
    }
    Some(variables.entry(name.to_owned()).or_insert_with(|| Variable { place: place(), ..Variable::default() }))
}

/// What the code does if a variable is not set.
#[derive(Clone, Copy)]
struct WhenUnset<'a> {
    /// The expression that the code uses instead.
    default: Option<&'a str>,
    is_required: bool,
}

/// Records that code reads a variable.
fn record(variables: &mut Variables, name: &str, read: &Match<'_>, when_unset: WhenUnset<'_>) {
    let WhenUnset { default, is_required } = when_unset;
    let Some(variable) = entry(variables, name, || read.place()) else {
        return;
    };

    if variable.line.is_empty() || (is_required && !variable.is_required) {
        read.line().clone_into(&mut variable.line);
        variable.place = read.place();
    }

    variable.fallback.extend([default.unwrap_or_default(), " "]);
    variable.is_required |= is_required;
    if variable.default.as_ref().is_none_or(String::is_empty) {
        variable.default = default.map(literal_value).or_else(|| variable.default.take());
    }
}

/// The value of an expression that is a literal, or else nothing.
fn literal_value(expression: &str) -> String {
    let word = capture(pattern!(r"^[\s=]*(?:default *= *)?(\d+|[Tt]rue|[Ff]alse)\b"), expression);
    let literal = literals(expression).find(|text| !pattern!(r"^[A-Z]+_[A-Z_]+$").is_match(text));
    word.or(literal).unwrap_or_default().to_owned()
}

/// Adds calls such as `os.getenv("NAME", "default")`, and `process.env.NAME`.
fn add_reads(survey: &Survey<'_>, file: &File, variables: &mut Variables) {
    let reads = if survey.language == runtime::NODE {
        pattern!(
            r#"\b((?:env|ENV)\??\.)([A-Z][A-Z0-9_]+)\b|\b(env\[|env(?:\.get)?\(|\w*[cC]onfig\w*\.get\w*(?:<[^(]*>)?\()\s*['"`]([A-Z][A-Z0-9_]+)['"`]|("use_env_variable"|use_env_variable): *['"](\w+)"#
        )
    } else {
        pattern!(
            r#"(?:\b|\$_)((?:environ|ENV)(?:\[|\.get\(|\.fetch\()|(?:get_?|get_from_|read_)?env\w*(?:\.\w+)?\(|config\()\s*['"]([A-Z][A-Z0-9_]+)['"]"#
        )
    };

    for read in file.matches(reads) {
        let (form, name) = [(1, 2), (3, 4), (5, 6)]
            .map(|(form, name)| (read.group(form), read.group(name)))
            .into_iter()
            .find(|(form, _)| !form.is_empty())
            .unwrap_or_default();

        let is_call = form.ends_with(['(', '[']);
        let arguments = if is_call { expression(read.after(), &[]) } else { "" };
        let rest = read.after().split_at(arguments.len()).1;
        let rest = if is_call { rest.get(1..).unwrap_or_default() } else { rest };
        if form.contains("setdefault") || pattern!(r"^ *=[^=]").is_match(rest) {
            continue;
        }

        let default_argument =
            pattern!(r"\b(sub)?cast *= *[\w.]+(\([^)]*\))?|^[\s,]+|[\s,]+$").replace_all(arguments, "");
        let fallback = pattern!(r"^[)! ]*\s*(\|\||\?\?|\?:|or\b|\{)")
            .find(rest)
            .map(|operator| expression(rest.split_at(operator.end()).1.trim_start(), &[',', ';', '\n']));
        let default = Some(&*default_argument)
            .filter(|default_argument| !default_argument.trim_matches([',', ' ', '\n']).is_empty())
            .or(fallback);

        // These forms raise an error, and so does using `None` as a string or a number.
        let raises = pattern!(r"^(environ\[|env(\.(str|int|bool|list|url|db|db_url|float))?\(|config\()$")
            .is_match(form)
            || rest.starts_with(".split(")
            || read.line().contains(&format!("int(os.{form}"));
        // django-environ takes its defaults in advance, and only python-decouple's `config` reads variables for
        // certain.
        let is_excused =
            || file.text.contains(&format!("{name}=(")) || (form == "config(" && !file.text.contains("decouple"));
        let is_required = default.is_none() && raises && file.is_loaded && read.is_unconditional() && !is_excused();
        record(variables, name, &read, WhenUnset { default, is_required });
    }

    if let Some(read) = file
        .matches(pattern!(r"dj_database_url\.config\(|env\.db(_url)?\(\s*(\)|default)|django_(on_)?heroku\.settings"))
        .next()
    {
        record(variables, "DATABASE_URL", &read, WhenUnset { default: None, is_required: false });
    }
}

/// Adds the fields of Pydantic's settings.
fn add_settings_classes(file: &File, variables: &mut Variables) {
    let classes = pattern!(r"(?m)^class \w+\([\w.]*BaseSettings\):\n((?:[ \t].*\n|\n)*)");
    for class in file.matches(classes).take(CLASSES_MAX) {
        let body = class.group(1);
        let prefix = capture(pattern!(r#"env_prefix['"]? *[=:] *['"](\w*)"#), body).unwrap_or_default();
        let indent = capture(pattern!(r"(?m)^([ \t]+)\S"), body).unwrap_or_default();
        let fields = file.matches(pattern!(r"(?m)^([ \t]+)([A-Za-z]\w*) *: *([^=\n]+)(=)?"));
        let is_inside = |field: &Match<'_>| {
            let start = class.after().len().saturating_add(body.len());
            field.group(1) == indent && (class.after().len()..start).contains(&field.after().len())
        };

        for field in fields.filter(is_inside).filter(|field| field.group(2) != "model_config") {
            let value = expression(field.after(), &['\n']);
            let alias = capture(pattern!(r#"\b(?:validation_alias|alias|env) *= *['"](\w+)"#), value);
            let name = alias.map_or_else(|| format!("{prefix}{}", field.group(2)), str::to_owned);
            let has_default = !field.group(4).is_empty()
                && !pattern!(r"^\s*Field\(\s*(\.\.\.|(validation_)?alias *= *\S+\s*\))").is_match(value);

            // A field can be a group of settings, or have a type that allows `None`.
            let is_plain =
                pattern!(r"^(str|int|bool|float|SecretStr|EmailStr|\w+Dsn|\w*Url)\s*$").is_match(field.group(3));
            let default = has_default.then_some(value);
            let is_required = !has_default && is_plain && file.is_loaded;
            record(variables, &name.to_ascii_uppercase(), &field, WhenUnset { default, is_required });
        }
    }
}

/// Adds JavaScript's lists of variables: `const { A, B } = process.env`, SvelteKit's imports, and schemas.
fn add_lists(survey: &Survey<'_>, file: &File, variables: &mut Variables) {
    let lists = pattern!(r#"\{([^{}]*)\}\s*(?:=\s*process\.env\b|from ['"]\$env/(static)/)"#);
    for list in file.matches(lists) {
        for item in pattern!(r"(?:^|,)\s*([A-Z][A-Z0-9_]+)[^,=]*(=[^,]*)?").captures_iter(list.group(1)) {
            let default = item.get(2).map(|value| value.as_str());
            let is_static_import = !list.group(2).is_empty();
            record(variables, &item[1], &list, WhenUnset { default, is_required: is_static_import });
        }
    }

    if !pattern!(r"(?i)env|config|module").is_match(&file.path) {
        return;
    }
    let fields = pattern!(r"\b([A-Z][A-Z0-9_]+): *(z|Joi|joi|v|Env\.schema)\s*\.");
    for field in file.matches(fields) {
        if field.group(2) == "Env.schema" && survey.uses("AdonisJS").is_none() {
            continue;
        }
        let rule = expression(field.after(), &[',']);
        let default = rule.split_once("default(").map(|(_, value)| value);
        let is_required = pattern!(r"(^|/)env\.\w+$").is_match(&file.path)
            && field.group(2) == "z"
            && !pattern!(r"optional|default|null|catch|preprocess|union|\.or\(").is_match(rule);
        record(variables, field.group(1), &field, WhenUnset { default, is_required });
    }
}

/// True for the URL or the name of a server that exists, unlike `localhost` or a container's name.
pub(super) fn is_remote(value: &str) -> bool {
    let host = capture(
        pattern!(
            r"^(?:[\w+]+://(?:[^/]*@)?)?([\w-]+(?:\.[\w-]+){2,}|[\w-]+\.(?:com|net|org|io|corp|lan|internal))(?:[:/?]|$)"
        ),
        value,
    );
    host.is_some_and(|host| !pattern!(r"^(127|0)\.|docker\.internal$|example").is_match(host))
}
