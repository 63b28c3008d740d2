//! The screen of a terminal as lines of markup. A library interprets the program's output, so the browser gets only
//! text.

use std::num::NonZeroU16;

use common::api::runs::TerminalSize;
use maud::html;
use serde_json::json;
use vt100::{Cell, Color, Parser};

/// The lines that stay after they have left the screen.
const SCROLLBACK_LINES: usize = 2_000;
/// The most rows and columns: more than the largest monitor shows.
const SIZE_MAX: u16 = 500;

/// A screen, and what the browser has of it.
pub(crate) struct Screen {
    parser: Parser,
    sent: Vec<String>,
}

impl Screen {
    pub(crate) fn new(size: TerminalSize) -> Self {
        let (rows, columns) = clamp_size(size);
        Self { parser: Parser::new(rows, columns, SCROLLBACK_LINES), sent: Vec::new() }
    }

    pub(crate) fn print(&mut self, bytes: &[u8]) {
        self.parser.process(bytes);
    }

    pub(crate) fn resize(&mut self, size: TerminalSize) {
        let (rows, columns) = clamp_size(size);
        self.parser.set_size(rows, columns);
    }

    /// Shows earlier lines, or later lines for a negative number.
    pub(crate) fn scroll(&mut self, lines: isize) {
        let screen = self.parser.screen_mut();
        screen.set_scrollback(screen.scrollback().saturating_add_signed(lines));
    }

    /// The message with the lines that have changed, and the modes that decide what keys send.
    pub(crate) fn update(&mut self) -> String {
        let screen = self.parser.screen();
        let lines: Vec<String> = (0..screen.size().0.get()).map(|row| self.line(row)).collect();
        let changed = lines.iter().enumerate().map(|(row, line)| (self.sent.get(row) != Some(line)).then_some(line));
        let message = json!({
            "lines": changed.collect::<Vec<_>>(),
            "application_cursor": screen.application_cursor(),
            "bracketed_paste": screen.bracketed_paste(),
        });
        self.sent = lines;
        message.to_string()
    }

    fn line(&self, row: u16) -> String {
        let screen = self.parser.screen();
        let cursor = (!screen.hide_cursor() && screen.scrollback() == 0).then(|| screen.cursor_position());
        let mut cells: Vec<(String, &str)> = (0..screen.size().1.get())
            .filter_map(|column| {
                let cell = screen.cell(row, column).filter(|cell| !cell.is_wide_continuation())?;
                let text = if cell.has_contents() { cell.contents() } else { " " };
                Some((classes(cell, cursor == Some((row, column))), text))
            })
            .collect();

        // Spaces at the end would be copied with a selection.
        while cells.pop_if(|(classes, text)| classes.is_empty() && *text == " ").is_some() {}

        let runs = cells.chunk_by(|(left_classes, _), (right_classes, _)| left_classes == right_classes);
        html! { @for run in runs { span class=(run[0].0) { @for (_, text) in run { (text) } } } }.into_string()
    }
}

fn clamp_size(TerminalSize { rows, columns }: TerminalSize) -> (NonZeroU16, NonZeroU16) {
    let limit = |number: u16| NonZeroU16::new(number.clamp(2, SIZE_MAX)).unwrap_or(NonZeroU16::MIN);
    (limit(rows), limit(columns))
}

/// The style of a cell. The policy of the console allows no inline styles, so there are only the eight basic colors.
fn classes(cell: &Cell, has_cursor: bool) -> String {
    let color = |prefix, color| match color {
        Color::Idx(index @ 0..16) => Some(format!("{prefix}{}", index % 8)),
        _ => None,
    };
    let flags = [("bold", cell.bold()), ("underline", cell.underline()), ("inverse", cell.inverse() != has_cursor)];

    flags
        .into_iter()
        .filter(|(_, is_set)| *is_set)
        .map(|(name, _)| name.to_owned())
        .chain(color("ink", cell.fgcolor()))
        .chain(color("paper", cell.bgcolor()))
        .collect::<Vec<_>>()
        .join(" ")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn output_stays_text_and_only_changed_lines_are_sent() {
        let mut screen = Screen::new(TerminalSize { rows: 2, columns: 20 });
        screen.print(b"\x1b[?25l\x1b[31m<b>\x1b[m\r\n");
        let first = screen.update();
        screen.print(b"next");

        let second = screen.update();

        assert!(first.contains(r#"<span class=\"ink1\">&lt;b&gt;</span>"#), "{first}");
        assert!(second.contains(r#"[null,"<span class=\"\">next</span>"]"#), "{second}");
    }
}
