//! Evaluates expressions for paths, such as `BASE_DIR / "media"` or `path.join(__dirname, "..", "uploads")`.

use common::pattern::{capture, pattern};
use regex::Captures;

use super::{Code, File, expression, literals};

/// The most variables through which a path is followed.
const DEPTH_MAX: u32 = 4;

/// The reason why an expression gives no path in the project.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum PathError {
    /// Only the running program knows the value.
    Computed,
    /// The path is empty, outside of the project, or has unusual characters.
    Unusable,
}

impl Code {
    /// The path from the top of the project.
    pub(crate) fn path(&self, file: &File, expression: &str) -> Result<String, PathError> {
        let names = self.evaluate(file, expression, DEPTH_MAX)?;
        let is_plain = |name: &String| pattern!(r"^[\w.-]+$").is_match(name);
        if names.is_empty() || !names.iter().all(is_plain) {
            return Err(PathError::Unusable);
        }
        Ok(names.join("/"))
    }

    fn evaluate(&self, file: &File, text: &str, depth: u32) -> Result<Vec<String>, PathError> {
        let text = text.split(" #").next().unwrap_or_default();
        if !is_understood(text) {
            return Err(PathError::Computed);
        }

        // Only the default of a variable is known, and only the path of a URL matters.
        let noise = pattern!(r#"['"][A-Z][A-Z\d_]{3,}['"]|sqlite(\+\w+)?:/{0,3}|file:|\bprocess\.env\.\w+"#);
        let text = noise.replace_all(text, "");
        let has_placeholder = literals(&text).any(|literal| pattern!(r"\{[^{}]+\}").is_match(literal));
        let text = pattern!(r"\$?\{([^{}]*)\}").replace_all(&text, "$1");

        let file_path = || file.path.split('/').map(str::to_owned).collect::<Vec<_>>();
        let variable = pattern!(r"(?i)\b\w*(dir|root|path|folder|base|file)\w*\b\.?\(?")
            .find_iter(&text)
            .filter(|name| !name.as_str().ends_with('(') && name.as_str() != "path.")
            .map(|name| name.as_str().trim_end_matches('.'))
            .find_map(|name| Some((name, self.assignment(file, name)?)));
        let (base, mut names) = if text.contains("__file__") || text.contains("import.meta.url") {
            ("__file__", file_path())
        } else if text.contains("app.root_path")
            && let Some(application) = self.find(pattern!(r"\bFlask\(\s*__name__"))
        {
            let directory = application.file.path.rsplit_once('/').map(|(directory, _)| directory);
            ("root_path", directory.into_iter().flat_map(|path| path.split('/')).map(str::to_owned).collect())
        } else if text.contains("__dirname") || text.contains(".root_path") {
            ("__dirname", file_path().split_last().ok_or(PathError::Unusable)?.1.to_vec())
        } else if text.contains(".instance_path") {
            ("instance_path", vec!["instance".to_owned()])
        } else if let Some((name, (file, value))) = variable {
            (name, self.evaluate(file, value, depth.checked_sub(1).ok_or(PathError::Computed)?)?)
        } else if has_placeholder || has_unknown_base(&text) {
            return Err(PathError::Computed);
        } else {
            ("", Vec::new())
        };

        let counted_levels = capture(pattern!(r"\) *- *(\d)"), &text)
            .or_else(|| capture(pattern!(r"\.parents\[(\d)\]"), &text))
            .and_then(|number| number.parse().ok())
            .unwrap_or(0);
        let named_levels = pattern!(r"\bdirname\(|\.parents?\b|\bpardir\b").find_iter(&text).count();
        for _ in 0..named_levels.saturating_add(counted_levels) {
            names.pop().ok_or(PathError::Unusable)?;
        }

        // The quotes may be around the whole expression, as in `f"sqlite:///{BASE_DIR / 'db.sqlite3'}"`.
        let around_base = if base.is_empty() { None } else { text.rsplit_once(base) };
        let is_in_quotes = |before: &str| before.matches(['"', '\'', '`']).count() % 2 == 1;
        let parts: Vec<&str> = match around_base {
            Some((before, rest)) if is_in_quotes(before) => rest.split(['"', '\'', '`', ' ', ')', ',']).collect(),
            _ => literals(&text).collect(),
        };
        let is_relative = parts.iter().find(|part| !part.is_empty()).is_some_and(|first| !first.starts_with('/'));
        if base.is_empty() && !text.contains("cwd(") && !is_relative {
            return Err(PathError::Unusable);
        }

        for name in parts.iter().flat_map(|part| part.split('/')) {
            match name {
                "" | "." => {}
                ".." => drop(names.pop().ok_or(PathError::Unusable)?),
                name => names.push(name.to_owned()),
            }
        }
        Ok(names)
    }

    /// The value of a variable of the same file, or of a constant of any file.
    fn assignment<'a>(&'a self, file: &'a File, name: &str) -> Option<(&'a File, &'a str)> {
        let is_constant = name == name.to_ascii_uppercase();
        let other_files = if is_constant { self.0.as_slice() } else { &[] };

        [file].into_iter().chain(other_files).find_map(|file| {
            if !file.text.contains(name) {
                return None;
            }
            let definition = pattern!(r"(?m)^[ \t]*(?:export )?(?:const |let |var )?(\w+)(?:: *\w+)? *= *");
            let assignment = file.matches(definition).find(|assignment| assignment.group(1) == name)?;
            Some((file, expression(assignment.after(), &['\n', ';'])))
        })
    }
}

/// True if a path is joined to a name that does not suggest the top of the project, such as `config.uploadPath`.
fn has_unknown_base(text: &str) -> bool {
    let top = pattern!(
        r"(?i)(^|[._])(base|root|project|app|here|cwd|pwd|dirname|cur|current|work|working)_?(dir|path|root)?$"
    );
    capture(pattern!(r"\b(?:join|resolve)\(\s*([A-Za-z_][\w.]*)\s*,"), text).is_some_and(|base| !top.is_match(base))
}

/// True if the strings of an expression are the parts of one path, and not keys, alternatives, or arguments of a
/// function that may do anything with them.
fn is_understood(text: &str) -> bool {
    // The names of environment variables become `$`, and other strings become `""`.
    let outline = pattern!(r#""[^"\n]*"|'[^'\n]*'|`[^`\n]*`"#).replace_all(text, |string: &Captures<'_>| {
        if pattern!(r"^.[A-Z][A-Z\d_]{3,}.$").is_match(&string[0]) { "$" } else { "\"\"" }
    });
    // The text may continue after the expression.
    let outline = format!("{outline}\n");
    let outline = expression(&outline, &[]);

    let has_condition = pattern!(r"\sif\s|\s\?\s").is_match(outline);
    let has_key = pattern!(r#"[\w)\]]\[\s*"""#).is_match(outline);
    let lacks_default = pattern!(r"[(\[]\s*\$\s*[)\]]\s*(or\b|\|\||\?\?)?")
        .captures_iter(outline)
        .any(|variable| variable.get(1).is_none());
    let has_unknown_call = pattern!(r"(\w+)\(").captures_iter(outline).any(|call| {
        let (_, arguments) = outline.split_at(call.get_match().end());
        !is_known_call(&call[1], expression(&format!("{arguments}\n"), &[]))
    });

    !(has_condition || has_key || lacks_default || has_unknown_call)
}

/// True for a function that builds a path, or that reads an environment variable with a default. `arguments` is a part
/// of the outline in `is_understood`.
fn is_known_call(function: &str, arguments: &str) -> bool {
    let builds_path = pattern!(
        r"^(join|joinpath|resolve|normalize|\w*Path|path|str|fspath|dirname|abspath|realpath|normpath|absolute|as_posix|format|(get)?cwd|URL)$"
    );
    if builds_path.is_match(function) {
        return true;
    }

    let Some(rest) = arguments.trim_start().strip_prefix('$') else { return false };
    let is_getter = pattern!(r"(?i)env|^(get|config)$").is_match(function);
    // In `get("SECTION", "key", fallback="media")`, the second argument is not the default.
    let has_second_key = pattern!(r#"^\s*,\s*""\s*,[^"]*""#).is_match(rest);
    is_getter && !has_second_key
}
