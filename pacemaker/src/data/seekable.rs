//! Random access to a stored object that can be downloaded from any offset, for readers that block.

use std::io::{self, Read, Seek, SeekFrom};

use bytes::Bytes;
use futures_util::future::BoxFuture;
use tokio::runtime::Handle;
use tokio_util::io::{StreamReader, SyncIoBridge};

use crate::services::Content;

/// A gap of up to this size is downloaded and dropped, because a new request to a bucket would take longer.
const SKIPPED_BYTES_MAX: u64 = 2 << 20;

/// Starts a download at an offset.
type Download = Box<dyn Fn(u64) -> BoxFuture<'static, io::Result<Content>>>;

/// A reader that can jump.
pub(crate) trait ReadSeek: Read + Seek {}

impl<T: Read + Seek> ReadSeek for T {}

/// An object that is read in one download for as long as its reader moves forward. It must be used on a blocking thread
/// of the runtime.
pub(crate) struct SeekableStream {
    download: Download,
    size: u64,
    position: u64,
    open: Option<OpenDownload>,
}

struct OpenDownload {
    position: u64,
    bytes: SyncIoBridge<StreamReader<Content, Bytes>>,
}

impl SeekableStream {
    pub(crate) fn new(size: u64, download: impl Fn(u64) -> BoxFuture<'static, io::Result<Content>> + 'static) -> Self {
        Self { download: Box::new(download), size, position: 0, open: None }
    }

    /// A download whose next byte is the one at the reader's position.
    fn take_download(&mut self) -> io::Result<OpenDownload> {
        if let Some(mut open) = self.open.take()
            && let Some(gap @ ..=SKIPPED_BYTES_MAX) = self.position.checked_sub(open.position)
        {
            if gap > 0 {
                open.position += io::copy(&mut (&mut open.bytes).take(gap), &mut io::sink())?;
            }
            return Ok(open);
        }

        let bytes = Handle::current().block_on((self.download)(self.position))?;
        Ok(OpenDownload { position: self.position, bytes: SyncIoBridge::new(StreamReader::new(bytes)) })
    }

    /// Reads from the open download if it fits. A download that fails is closed.
    fn read_once(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let mut open = self.take_download()?;
        let count = open.bytes.read(buffer)?;
        open.position += count as u64;
        self.position += count as u64;
        self.open = Some(open);
        Ok(count)
    }
}

impl Read for SeekableStream {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        if self.position >= self.size {
            return Ok(0);
        }

        let was_open = self.open.is_some();
        match self.read_once(buffer) {
            // A download waits while other packs are read, and its server may have closed it meanwhile.
            Err(error) if was_open => {
                tracing::debug!(%error, "a download of a pack has failed: starting another");
                self.read_once(buffer)
            }
            count => count,
        }
    }
}

impl Seek for SeekableStream {
    fn seek(&mut self, target: SeekFrom) -> io::Result<u64> {
        let position = match target {
            SeekFrom::Start(position) => Some(position),
            SeekFrom::Current(distance) => self.position.checked_add_signed(distance),
            SeekFrom::End(distance) => self.size.checked_add_signed(distance),
        };
        self.position = position.ok_or(io::ErrorKind::InvalidInput)?;
        Ok(self.position)
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use futures_util::{FutureExt as _, StreamExt as _, stream};
    use parking_lot::Mutex;

    use super::*;

    #[tokio::test]
    async fn only_long_and_backward_jumps_start_a_new_download() {
        let content = Bytes::from_iter((0..=250).cycle().take(4 << 20));
        let offsets = Arc::new(Mutex::new(Vec::new()));
        let downloads = Arc::clone(&offsets);

        let bytes = host::blocking(move || {
            let mut object = SeekableStream::new(content.len() as u64, move |offset| {
                downloads.lock().push(offset);
                let rest = content.slice(usize::try_from(offset).unwrap()..);
                async move { Ok(stream::iter([Ok(rest)]).boxed()) }.boxed()
            });
            let read = |position| {
                let mut byte = [0];
                object.seek(SeekFrom::Start(position)).and_then(|_| object.read_exact(&mut byte)).map(|()| byte[0])
            };
            [0, 1, 251_002, 3_765_003, 4].map(read).into_iter().collect::<io::Result<Vec<u8>>>()
        });

        assert_eq!(bytes.await.unwrap(), [0, 1, 2, 3, 4]);
        assert_eq!(*offsets.lock(), [0, 3_765_003, 4]);
    }

    #[tokio::test]
    async fn download_that_breaks_off_is_continued() {
        let bytes = host::blocking(|| {
            let mut object = SeekableStream::new(3, |offset| {
                let byte = Bytes::from(vec![u8::try_from(offset).unwrap()]);
                async move { Ok(stream::iter([Ok(byte), Err(io::Error::other("closed"))]).boxed()) }.boxed()
            });
            let mut bytes = Vec::new();
            object.read_to_end(&mut bytes).map(|_| bytes)
        });

        assert_eq!(bytes.await.unwrap(), [0, 1, 2]);
    }
}
