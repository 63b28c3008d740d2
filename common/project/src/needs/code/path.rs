//! Evaluates expressions for paths, such as `BASE_DIR / "media"` or `path.join(__dirname, "..", "uploads")`.

use super::{Code, File, expression, literals};
use crate::pattern::{capture, pattern};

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
        let own = || file.path.split('/').map(str::to_owned).collect::<Vec<_>>();
        let variable = pattern!(r"(?i)\b\w*(dir|root|path|folder|base|file)\w*\b\.?\(?")
            .find_iter(&text)
            .filter(|name| !name.as_str().ends_with('(') && name.as_str() != "path.")
            .map(|name| name.as_str().trim_end_matches('.'))
            .find_map(|name| Some((name, self.assignment(file, name)?)));
        let (base, mut names) = if text.contains("__file__") || text.contains("import.meta.url") {
            ("__file__", own())
        } else if text.contains("__dirname") || text.contains(".root_path") {
            ("__dirname", own().split_last()?.1.to_vec())
        } else if text.contains(".instance_path") {
            ("instance_path", vec!["instance".to_owned()])
        } else if let Some((name, (file, value))) = variable {
            (name, self.evaluate(file, value, depth.checked_sub(1)?)?)
        } else {
            ("", Vec::new())
        };
        let counted =
            capture(pattern!(r"\) *- *(\d)"), &text).or_else(|| capture(pattern!(r"\.parents\[(\d)\]"), &text));
        let counted = counted.and_then(|number| number.parse().ok()).unwrap_or(0);
        for _ in 0..pattern!(r"\bdirname\(|\.parents?\b|\bpardir\b").find_iter(&text).count().saturating_add(counted) {
            names.pop()?;
        }
        // The quotes may be around the whole expression, as in `f"sqlite:///{BASE_DIR / 'db.sqlite3'}"`.
        let rest = text.rsplit_once(base).filter(|_| !base.is_empty());
        let is_inside = rest.is_some_and(|(before, _)| before.matches(['"', '\'', '`']).count() % 2 == 1);
        let parts: Vec<&str> = match rest.filter(|_| is_inside) {
            Some((_, rest)) => rest.split(['"', '\'', '`', ' ', ')', ',']).collect(),
            None => literals(&text).collect(),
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
        let mut files = [file].into_iter().chain(self.0.iter().filter(|_| is_constant));
        files.find_map(|file| {
            let definition = pattern!(r"(?m)^[ \t]*(?:export )?(?:const |let |var )?(\w+)(?:: *\w+)? *= *");
            let found =
                file.text.contains(name).then(|| file.matches(definition).find(|found| found.group(1) == name))??;
            Some((file, expression(found.after(), &['\n', ';'])))
        })
    }
}
