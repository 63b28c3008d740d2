//! Converts dumps in UTF-16, as Windows writes them, to UTF-8.

use std::io::{self, BufRead as _, BufReader, Cursor, Read};

use encoding_rs::{Decoder, DecoderResult, Encoding, UTF_8};

/// The most text that is decoded at once.
const CHUNK_BYTES: usize = 16 * 1024;

/// Returns the content of a file with this beginning, without its byte order mark. Only UTF-16 is converted: other
/// dumps declare their own encoding, and may contain binary values.
pub(super) fn decode(head: &[u8], mut file: Box<dyn Read + Send>) -> io::Result<Box<dyn Read + Send>> {
    let Some((encoding, mark_length)) = Encoding::for_bom(head) else {
        return Ok(file);
    };

    file.read_exact(&mut vec![0; mark_length])?;
    if encoding == UTF_8 {
        return Ok(file);
    }

    let decoder = encoding.new_decoder_without_bom_handling();
    Ok(Box::new(StrictReader {
        file: BufReader::new(file),
        decoder,
        text: Cursor::default(),
        line: 1,
        is_at_end: false,
    }))
}

/// Reads through a decoder, and fails at a malformed character. The reader of `encoding_rs_io` would replace it.
struct StrictReader<R> {
    file: BufReader<R>,
    decoder: Decoder,
    text: Cursor<String>,
    /// The line that the decoder has reached, from 1.
    line: usize,
    is_at_end: bool,
}

impl<R: Read> StrictReader<R> {
    fn decode_chunk(&mut self) -> io::Result<()> {
        let bytes = self.file.fill_buf()?;
        self.is_at_end = bytes.is_empty();

        let mut text = String::with_capacity(CHUNK_BYTES);
        let (result, count) = self.decoder.decode_to_string_without_replacement(bytes, &mut text, self.is_at_end);
        self.file.consume(count);
        self.line += text.matches('\n').count();
        if let DecoderResult::Malformed(..) = result {
            return Err(io::Error::other(format!("line {} is not valid UTF-16: make the dump again", self.line)));
        }

        self.text = Cursor::new(text);
        Ok(())
    }
}

impl<R: Read> Read for StrictReader<R> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        while self.text.fill_buf()?.is_empty() && !self.is_at_end {
            self.decode_chunk()?;
        }
        self.text.read(buffer)
    }
}
