//! Reads the end of a program's log, for [`last_screen`].

use std::io;
use std::path::Path;

use common::log_lines::complete_utf8_len;
use host::screen::{LINE_MAX_BYTES, OMISSION_MARK, last_screen};

use super::shim::log;

/// How much of the end of a log to read: many screens, because colors, blank lines and progress bars may take up most
/// of it.
const END_BYTES: u64 = 64 << 10;

/// The end of the output in a log since the offset `start`; empty if there is none.
pub(crate) fn since(log_directory: &Path, start: u64) -> String {
    read(log_directory, start).unwrap_or_else(|error| format!("(could not read the output: {error})"))
}

fn read(log_directory: &Path, start: u64) -> io::Result<String> {
    let end = log::length(log_directory)?;
    let from = end.saturating_sub(END_BYTES).max(start);
    let read_chunk = |offset, limit: u64| {
        let limit = usize::try_from(limit).unwrap_or(usize::MAX);
        log::read(log_directory, offset, limit).map(|chunk| chunk.bytes)
    };

    let rest = read_chunk(from, END_BYTES)?;
    if from == start {
        return Ok(last_screen(&rest));
    }

    // The first line is cut off, and its beginning may say more than everything after it.
    let line_begin = log::line_start(log_directory, from)?.max(start);
    let head_length = (from - line_begin).min(LINE_MAX_BYTES as u64);
    let mut output = read_chunk(line_begin, head_length)?;
    if line_begin + head_length == from {
        output.extend_from_slice(&rest);
    } else {
        output.truncate(complete_utf8_len(&output));
        output.extend_from_slice(OMISSION_MARK.as_bytes());
        output.extend(rest.into_iter().skip_while(|byte| is_continuation(*byte)));
    }
    Ok(last_screen(&output))
}

/// True for all bytes of a character except the first.
const fn is_continuation(byte: u8) -> bool {
    byte & 0xc0 == 0x80
}

#[cfg(test)]
mod tests {
    use super::*;

    use std::fs;

    use common::instance::OUTPUT_TAIL_MAX_BYTES;
    use host::BINARY_LINE;

    /// The end of the output of a program that printed `output` after an earlier program had printed `before`.
    fn after(output: &[u8]) -> String {
        let temp_dir = tempfile::tempdir().unwrap();
        let before = b"before\n";
        let whole_log = [before, output].concat();
        // Rotation may cut the log anywhere.
        let (first, second) = whole_log.split_at(whole_log.len() / 2);
        fs::write(log::segment_path(temp_dir.path(), 0), first).unwrap();
        let start = first.len() as u64;
        fs::write(log::segment_path(temp_dir.path(), start), second).unwrap();

        let tail = since(temp_dir.path(), before.len() as u64);

        assert!(tail.len() <= OUTPUT_TAIL_MAX_BYTES);
        assert!(!tail.contains("before"), "{tail}");
        tail
    }

    #[test]
    fn short_output_is_shown_as_it_is() {
        assert_eq!(after(b""), "");
        assert_eq!(after(b"\n\n"), "");
        assert_eq!(after(b"one\n  two\n\nthree"), "one\n  two\n\nthree\n");
        assert_eq!(after("añb\n".as_bytes()), "añb\n");
    }

    #[test]
    fn long_output_is_trimmed_to_its_last_complete_lines() {
        let numbers: String = (0..100_000).map(|number| format!("{number}\n")).collect();

        let tail = after(numbers.as_bytes());

        let first: usize = tail.lines().next().unwrap().parse().unwrap();
        let expected: Vec<String> = (first..100_000).map(|number| number.to_string()).collect();
        assert_eq!(tail.lines().collect::<Vec<_>>(), expected);
        assert!(expected.len() > 600, "{first}");
    }

    #[test]
    fn long_lines_are_shortened_in_the_middle() {
        // Slightly more than a screen; more than is read; megabytes.
        for repeats in [1_000, 50_000, 1_000_000] {
            let stack = "at f ".repeat(repeats);
            let line = format!("connecting\n{{\"fatal\": \"no database\", \"stack\": \"{stack}\"}}");
            for end in ["", "\n", "\nbye\n"] {
                let tail = after(format!("{line}{end}").as_bytes());

                assert!(tail.contains("{\"fatal\": \"no database\""), "{tail}");
                assert!(tail.contains("at f \"}\n"), "{tail}");
                assert!(tail.contains(OMISSION_MARK), "{tail}");
                assert_eq!(tail.ends_with("\nbye\n"), end.ends_with("bye\n"));
            }
        }
    }

    #[test]
    fn characters_are_never_cut() {
        let long = "ñ€𝄞".repeat(30_000);
        for skipped in ["", "a", "ab", "abc"] {
            let tail = after(format!("{skipped}{long}").as_bytes());

            assert!(tail.starts_with(skipped));
            // A cut character would be at the point where the middle of the line was removed.
            let cut = tail.matches(char::REPLACEMENT_CHARACTER).count();
            assert_eq!(cut, 0, "{tail}");
        }
    }

    #[test]
    fn progress_bar_shows_only_its_final_state() {
        let bar: String = (0..=100).map(|done| format!("\r{done} %")).collect();

        assert_eq!(after(format!("{bar}\ndone\r\n").as_bytes()), "100 %\ndone\n");
        assert_eq!(after(bar.repeat(1_000).as_bytes()), "100 %\n");
        assert_eq!(after(b"1 %\r2 %\r\x1b[K"), "2 %\n");
    }

    #[test]
    fn colours_and_other_control_characters_are_left_out() {
        assert_eq!(after(b"\x1b[1;31mERROR\x1b[0m no \x07database\x1b]0;title\x07\n"), "ERROR no database\n");
        assert_eq!(after(b"w\0i\0d\0e\0\n\0"), "wide\n");
    }

    #[test]
    fn binary_output_is_replaced_with_a_placeholder() {
        let binary: Vec<u8> =
            (0..200_000_u32).map(|number| number.wrapping_mul(number).to_le_bytes()[1] | 0x80).collect();

        assert_eq!(after(&binary), format!("{BINARY_LINE}\n"));
        let mixed = [b"ahead of it\n".as_slice(), &[0xff; 5_000], b"\n\xff\xff\xff\xff\xff\xff\xff\xff\nafter it"];
        assert_eq!(after(&mixed.concat()).lines().collect::<Vec<_>>(), ["ahead of it", BINARY_LINE, "after it"]);
        assert_eq!(after(b"nicht verf\xfcgbar\n"), "nicht verf\u{fffd}gbar\n");

        let chunks = [[0xff; 60].as_slice(), b"\nu16Q\n"].concat().repeat(500);
        let chunks = after(&[&chunks, b"fatal: bad key".as_slice()].concat());
        assert_eq!(chunks, format!("{BINARY_LINE}\nu16Q\nfatal: bad key\n"));
    }
}
