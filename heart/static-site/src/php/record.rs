//! The FastCGI protocol: encodes a request, and decodes the records of the response.

use std::io;

use tokio::io::{AsyncRead, AsyncReadExt as _};

/// The ID of the only request on a connection.
const REQUEST_ID: [u8; 2] = [0, 1];
/// The type of the record that ends a response.
const END_RECORD: u8 = 3;
/// The type of a record with a part of the response.
const STDOUT_RECORD: u8 = 6;
/// The type of a record with an error message.
const STDERR_RECORD: u8 = 7;
/// The largest content of a record.
const CONTENT_MAX: usize = 0xffff;

/// The type of a record.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[repr(u8)]
pub(super) enum RecordKind {
    Begin = 1,
    Parameters = 4,
    Body = 5,
}

/// Appends a part of a stream as records, without ending the stream.
pub(super) fn write(records: &mut Vec<u8>, kind: RecordKind, content: &[u8]) {
    let mut chunks = content.chunks(CONTENT_MAX);
    let first = chunks.next().unwrap_or_default();
    for chunk in [first].into_iter().chain(chunks) {
        // This fits, because pieces are not larger than the limit.
        let length = u16::try_from(chunk.len()).unwrap_or(u16::MAX);
        records.extend([1, kind as u8]);
        records.extend(REQUEST_ID);
        records.extend(length.to_be_bytes());
        records.extend([0, 0]);
        records.extend(chunk);
    }
}

/// The records of a request before its body. They ask the program to respond, and then to close the connection.
pub(super) fn request(parameters: &[(String, Vec<u8>)]) -> Vec<u8> {
    const RESPONDER: [u8; 8] = [0, 1, 0, 0, 0, 0, 0, 0];
    let mut content = Vec::new();
    for (name, value) in parameters {
        write_length(&mut content, name.len());
        write_length(&mut content, value.len());
        content.extend(name.as_bytes());
        content.extend(value);
    }

    let mut records = Vec::new();
    write(&mut records, RecordKind::Begin, &RESPONDER);
    write(&mut records, RecordKind::Parameters, &content);
    write(&mut records, RecordKind::Parameters, &[]);
    records
}

fn write_length(content: &mut Vec<u8>, length: usize) {
    match u8::try_from(length) {
        Ok(short) if short < 0x80 => content.push(short),
        // Lengths always fit, because the head of a request is limited to some kilobytes.
        _ => {
            let long = u32::try_from(length).unwrap_or(u32::MAX) | 0x8000_0000;
            content.extend(long.to_be_bytes());
        }
    }
}

/// A part of the program's response.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum ResponsePart {
    Output(Vec<u8>),
    ErrorOutput(Vec<u8>),
    End,
}

/// True if the next record in these bytes ends the response.
pub(super) const fn is_end(bytes: &[u8]) -> bool {
    matches!(bytes, [_, END_RECORD, ..])
}

/// Reads the next record with content.
pub(super) async fn read(source: &mut (impl AsyncRead + Unpin)) -> io::Result<ResponsePart> {
    loop {
        let mut head = [0; 8];
        source.read_exact(&mut head).await?;
        let [_, kind, _, _, high, low, padding, _] = head;
        let length = usize::from(u16::from_be_bytes([high, low]));
        let mut content = vec![0; length + usize::from(padding)];
        source.read_exact(&mut content).await?;
        content.truncate(length);

        match kind {
            END_RECORD => return Ok(ResponsePart::End),
            STDOUT_RECORD if length > 0 => return Ok(ResponsePart::Output(content)),
            STDERR_RECORD if length > 0 => return Ok(ResponsePart::ErrorOutput(content)),
            _ => {}
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_request_begins_with_its_parameters() {
        let long = vec![b'x'; 200];
        let records = request(&[("A".to_owned(), b"1".to_vec()), ("B".to_owned(), long.clone())]);

        let begin = [1, 1, 0, 1, 0, 8, 0, 0, 0, 1, 0, 0, 0, 0, 0, 0];
        let mut parameters = vec![1, 4, 0, 1, 0, 210, 0, 0, 1, 1, b'A', b'1', 1, 0x80, 0, 0, 200, b'B'];
        parameters.extend(long);
        let end = [1, 4, 0, 1, 0, 0, 0, 0];
        assert_eq!(records, [&begin[..], &parameters, &end].concat());
    }

    #[test]
    fn oversized_content_is_split_across_records() {
        let mut records = Vec::new();
        write(&mut records, RecordKind::Body, &vec![7; CONTENT_MAX + 1]);

        assert_eq!(records.len(), CONTENT_MAX + 1 + 16);
        assert_eq!(records[..8], [1, 5, 0, 1, 0xff, 0xff, 0, 0]);
        assert_eq!(records[8 + CONTENT_MAX..], [1, 5, 0, 1, 0, 1, 0, 0, 7]);
    }

    #[tokio::test]
    async fn records_are_read_without_their_padding() {
        let mut source: &[u8] = &[
            1, 6, 0, 1, 0, 2, 1, 0, b'h', b'i', 0, // output
            1, 6, 0, 1, 0, 0, 0, 0, // the end of the output
            1, 7, 0, 1, 0, 1, 0, 0, b'!', // an error message
            1, 3, 0, 1, 0, 8, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, // the end of the response
        ];

        assert_eq!(read(&mut source).await.unwrap(), ResponsePart::Output(b"hi".to_vec()));
        assert_eq!(read(&mut source).await.unwrap(), ResponsePart::ErrorOutput(b"!".to_vec()));
        assert_eq!(read(&mut source).await.unwrap(), ResponsePart::End);
        assert!(read(&mut source).await.is_err());
    }
}
