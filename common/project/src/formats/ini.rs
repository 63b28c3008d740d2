//! INI files in Python's dialect: `=` or `:`, comments after `;` and `#`, and indented lines that continue the
//! previous value. Each value knows its line, which no existing crate supports.

/// A value.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Entry {
    /// The section in lower case, for comparisons.
    pub(crate) section: String,
    /// The key as written, because the names of variables are case-sensitive.
    pub(crate) name: String,
    pub(crate) value: String,
    pub(crate) line: usize,
}

impl Entry {
    /// True for this key, ignoring case.
    pub(crate) fn is(&self, section: &str, name: &str) -> bool {
        self.section == section && self.name.eq_ignore_ascii_case(name)
    }
}

/// The content of a file.
pub(crate) struct IniFile {
    /// All values, in order.
    pub(crate) entries: Vec<Entry>,
    /// The numbers of the lines that could not be read.
    pub(crate) invalid_lines: Vec<usize>,
}

pub(crate) fn read(text: &str) -> IniFile {
    let mut invalid_lines = Vec::new();
    let mut section = String::new();
    let mut entries: Vec<Entry> = Vec::new();

    for (line, raw_line) in (1..).zip(text.lines()) {
        let value = raw_line.trim();
        if value.is_empty() || value.starts_with([';', '#']) {
            continue;
        }

        // A semicolon after a space begins a comment.
        let value = value.split(" ;").next().unwrap_or_default().trim_end();
        let name = value.strip_prefix('[').and_then(|name| name.strip_suffix(']'));
        if let Some(name) = name {
            section = name.trim().to_ascii_lowercase();
        } else if raw_line.starts_with([' ', '\t'])
            && let Some(previous) = entries.last_mut()
        {
            previous.value.push('\n');
            previous.value.push_str(value);
        } else if let Some((name, value)) = value.split_once(['=', ':']) {
            entries.push(Entry {
                section: section.clone(),
                name: name.trim().to_owned(),
                value: value.trim().to_owned(),
                line,
            });
        } else {
            invalid_lines.push(line);
        }
    }

    IniFile { entries, invalid_lines }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn values_keep_their_line_numbers() {
        let text = "; remark\n[A:b]\nX = 1 ; remark\n  2\nY:z=3\n[c]\nx=\n";
        let entries = read(text).entries;

        let values: Vec<_> =
            entries.iter().map(|entry| (&*entry.section, &*entry.name, &*entry.value, entry.line)).collect();
        assert_eq!(values, [("a:b", "X", "1\n2", 3), ("a:b", "Y", "z=3", 5), ("c", "x", "", 7)]);
        assert_eq!(read("[a]\nword\n").invalid_lines, [2]);
        assert_eq!(read("[a\n").invalid_lines, [1]);
    }
}
