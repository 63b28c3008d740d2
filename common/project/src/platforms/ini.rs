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

/// All values in order, and the numbers of invalid lines.
pub(crate) fn read(text: &str) -> (Vec<Entry>, Vec<usize>) {
    let mut invalid_lines = Vec::new();
    let mut section = String::new();
    let mut entries: Vec<Entry> = Vec::new();
    for (line, written) in (1..).zip(text.lines()) {
        let value = written.trim();
        if value.is_empty() || value.starts_with([';', '#']) {
            continue;
        }
        // A semicolon after a space begins a comment.
        let value = value.split(" ;").next().unwrap_or_default().trim_end();
        let name = value.strip_prefix('[').and_then(|name| name.strip_suffix(']'));
        if let Some(name) = name {
            section = name.trim().to_ascii_lowercase();
        } else if written.starts_with([' ', '\t'])
            && let Some(before) = entries.last_mut()
        {
            before.value.push('\n');
            before.value.push_str(value);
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
    (entries, invalid_lines)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn values_keep_their_line_numbers() {
        let text = "; remark\n[A:b]\nX = 1 ; remark\n  2\nY:z=3\n[c]\nx=\n";
        let (read, _) = read(text);

        let read: Vec<_> =
            read.iter().map(|entry| (&*entry.section, &*entry.name, &*entry.value, entry.line)).collect();
        assert_eq!(read, [("a:b", "X", "1\n2", 3), ("a:b", "Y", "z=3", 5), ("c", "x", "", 7)]);
        assert_eq!(super::read("[a]\nword\n").1, [2]);
        assert_eq!(super::read("[a\n").1, [1]);
    }
}
