//! The errors by which backups, restores and standbys decide what to do next.

use std::io;

/// Why work on a service or its data has failed.
///
/// Streams and connections return `io::Error`. Converting to `io::Error` and back keeps the variant, but building a new
/// error from the message loses it: use [`Self::with_prefix`] to add context.
#[derive(Debug, thiserror::Error)]
pub(crate) enum ServiceError {
    /// There is no connection to the server, or no node is available for the task.
    #[error("{0}")]
    Unreachable(String),
    /// The server or its machine is starting, busy or slow, and may only need time.
    #[error("{0}")]
    NotReady(String),
    /// The work may be finished, or only half done. An interrupted swap must be repeated.
    #[error("{0}")]
    Interrupted(String),
    /// The data does not fit on a disk, in memory or within a limit, so another attempt would fail too.
    #[error("{0}")]
    NoSpace(String),
    /// A restore has loaded the rows, but not everything else. Another attempt would have the same result.
    #[error("{0}")]
    Incomplete(String),
    /// A swap was undone, because the server did not start with the new data. Another attempt would be another outage.
    #[error("{0}")]
    Undone(String),
    /// A Redis server has answered a command with an error.
    #[error("{0}")]
    RedisReply(String),
    /// Any other error. Create it with `From`, which recognizes the other variants.
    #[error(transparent)]
    Other(io::Error),
}

impl ServiceError {
    /// Puts `prefix` and a colon before the message, and keeps the variant.
    pub(crate) fn with_prefix(self, prefix: &str) -> Self {
        let message = format!("{prefix}: {self}");
        match self {
            Self::Unreachable(_) => Self::Unreachable(message),
            Self::NotReady(_) => Self::NotReady(message),
            Self::Interrupted(_) => Self::Interrupted(message),
            Self::NoSpace(_) => Self::NoSpace(message),
            Self::Incomplete(_) => Self::Incomplete(message),
            Self::Undone(_) => Self::Undone(message),
            Self::RedisReply(_) => Self::RedisReply(message),
            Self::Other(error) => Self::Other(io::Error::new(error.kind(), message)),
        }
    }
}

impl From<io::Error> for ServiceError {
    fn from(error: io::Error) -> Self {
        let error = match error.downcast::<Self>() {
            Ok(original) => return original,
            Err(error) => error,
        };

        // These kinds come from the operating system, and from timeouts.
        match error.kind() {
            io::ErrorKind::NotConnected => Self::Unreachable(error.to_string()),
            io::ErrorKind::TimedOut => Self::NotReady(error.to_string()),
            io::ErrorKind::Interrupted => Self::Interrupted(error.to_string()),
            io::ErrorKind::StorageFull => Self::NoSpace(error.to_string()),
            _ => Self::Other(error),
        }
    }
}

impl From<ServiceError> for io::Error {
    fn from(error: ServiceError) -> Self {
        match error {
            ServiceError::Other(error) => error,
            error => Self::other(error),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn interruption_survives_a_prefix_and_an_io_error() {
        let error = ServiceError::Interrupted("lost".to_owned());

        let converted = io::Error::from(error.with_prefix("node 2"));

        assert_eq!(converted.to_string(), "node 2: lost");
        assert!(matches!(ServiceError::from(converted), ServiceError::Interrupted(_)));
    }

    #[test]
    fn errors_of_the_operating_system_keep_their_meaning() {
        let convert = |kind: io::ErrorKind| ServiceError::from(io::Error::from(kind));

        assert!(matches!(convert(io::ErrorKind::NotConnected), ServiceError::Unreachable(_)));
        assert!(matches!(convert(io::ErrorKind::TimedOut), ServiceError::NotReady(_)));
        assert!(matches!(convert(io::ErrorKind::Interrupted), ServiceError::Interrupted(_)));
        assert!(matches!(convert(io::ErrorKind::StorageFull), ServiceError::NoSpace(_)));
        assert_eq!(io::Error::from(convert(io::ErrorKind::NotFound)).kind(), io::ErrorKind::NotFound);
    }
}
