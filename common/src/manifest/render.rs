//! Formats faults for users: position, path, message, and the line with a caret.

use super::Fault;

/// Characters of a line to show. Longer lines are cut on both sides of the fault.
const SHOWN_CHARACTERS: usize = 120;

/// Formats the `faults` in `text`, which was read from `file`, as plain text.
///
/// ```
/// let text = "manifest: {format: 1}\napplication: {name: a}\ninstance: []\n";
/// let faults = common::manifest::parse(text).unwrap_err();
/// let rendered = common::manifest::render_faults("manifest.yml", text, &faults);
/// assert!(rendered.contains("manifest.yml:3:1: instance: unknown key `instance`; did you mean `instances`?"));
/// assert!(rendered.contains("3 | instance: []\n    | ^"));
/// ```
pub fn render_faults(file: &str, text: &str, faults: &[Fault]) -> String {
    let lines: Vec<&str> = text.lines().collect();
    let mut output = String::new();

    for fault in faults {
        output.push_str(&headline(file, fault));
        let line =
            usize::try_from(fault.line).ok().and_then(|line| line.checked_sub(1)).and_then(|index| lines.get(index));
        if let Some(line) = line {
            output.push_str(&frame(line, fault));
        }
    }

    output
}

fn headline(file: &str, fault: &Fault) -> String {
    let colon = if fault.path.is_empty() { "" } else { ": " };
    format!("{file}:{}:{}: {}{colon}{}\n", fault.line, fault.column, fault.path, fault.message)
}

/// The line with its number, and a caret below the column.
fn frame(line: &str, fault: &Fault) -> String {
    let number = fault.line.to_string();
    let margin = " ".repeat(number.len());
    let column = usize::try_from(fault.column).unwrap_or(usize::MAX).saturating_sub(1);
    let first_column = if column < SHOWN_CHARACTERS { 0 } else { column.saturating_sub(SHOWN_CHARACTERS / 2) };

    let visible: String = line
        .chars()
        .skip(first_column)
        .take(SHOWN_CHARACTERS)
        .map(|character| if character.is_control() { ' ' } else { character })
        .collect();

    let indent = " ".repeat(column.saturating_sub(first_column));
    format!("  {number} | {}\n  {margin} | {indent}^\n", visible.trim_end())
}
