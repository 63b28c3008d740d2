//! Evaluates expressions for paths, such as `BASE_DIR / "media"` or `path.join(__dirname, "..", "uploads")`.

use common::pattern::{capture, pattern};

use super::{Code, File, expression, literals};

/// The most variables through which a path is followed.
const DEPTH_MAX: u32 = 4;

impl Code {
    /// The path from the top of the project; none if it is unknown or outside.
    pub(crate) fn path(&self, file: &File, expression: &str) -> Option<String> {
        let names = self.evaluate(file, expression, DEPTH_MAX)?;
        let is_plain = |name: &String| pattern!(r"^[\w.-]+$").is_match(name);
        (!names.is_empty() && names.iter().all(is_plain)).then(|| names.join("/"))
    }

    fn evaluate(&self, file: &File, text: &str, depth: u32) -> Option<Vec<String>> {
        // Only the default of a variable is known, and only the path of a URL matters.
        let noise = pattern!(r#"['"][A-Z][A-Z_]{3,}['"]|sqlite(\+\w+)?:/{0,3}|file:|\bprocess\.env\.\w+"#);
        let text = noise.replace_all(text.split(" #").next()?, "");
        let text = pattern!(r"\$?\{([^{}]*)\}").replace_all(&text, "$1");

        let file_path = || file.path.split('/').map(str::to_owned).collect::<Vec<_>>();
        let variable = pattern!(r"(?i)\b\w*(dir|root|path|folder|base|file)\w*\b\.?\(?")
            .find_iter(&text)
            .filter(|name| !name.as_str().ends_with('(') && name.as_str() != "path.")
            .map(|name| name.as_str().trim_end_matches('.'))
            .find_map(|name| Some((name, self.assignment(file, name)?)));
        let (base, mut names) = if text.contains("__file__") || text.contains("import.meta.url") {
            ("__file__", file_path())
        } else if text.contains("__dirname") || text.contains(".root_path") {
            ("__dirname", file_path().split_last()?.1.to_vec())
        } else if text.contains(".instance_path") {
            ("instance_path", vec!["instance".to_owned()])
        } else if let Some((name, (file, value))) = variable {
            (name, self.evaluate(file, value, depth.checked_sub(1)?)?)
        } else {
            ("", Vec::new())
        };

        let counted_levels = capture(pattern!(r"\) *- *(\d)"), &text)
            .or_else(|| capture(pattern!(r"\.parents\[(\d)\]"), &text))
            .and_then(|number| number.parse().ok())
            .unwrap_or(0);
        let named_levels = pattern!(r"\bdirname\(|\.parents?\b|\bpardir\b").find_iter(&text).count();
        for _ in 0..named_levels.saturating_add(counted_levels) {
            names.pop()?;
        }

        // The quotes may be around the whole expression, as in `f"sqlite:///{BASE_DIR / 'db.sqlite3'}"`.
        let around_base = if base.is_empty() { None } else { text.rsplit_once(base) };
        let is_in_quotes = |before: &str| before.matches(['"', '\'', '`']).count() % 2 == 1;
        let parts: Vec<&str> = match around_base {
            Some((before, rest)) if is_in_quotes(before) => rest.split(['"', '\'', '`', ' ', ')', ',']).collect(),
            _ => literals(&text).collect(),
        };
        if base.is_empty() && !text.contains("cwd(") && parts.iter().find(|part| !part.is_empty())?.starts_with('/') {
            return None;
        }

        for name in parts.iter().flat_map(|part| part.split('/')) {
            match name {
                "" | "." => {}
                ".." => drop(names.pop()?),
                name => names.push(name.to_owned()),
            }
        }
        Some(names)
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
