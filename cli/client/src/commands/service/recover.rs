//! Point-in-time recovery: reads the time of `pm service restore --to`, and describes archives.

use common::api::NoQuery;
use common::api::applications::{ApplicationView, ServiceView};
use common::api::recovery::{ARCHIVE, ArchiveView, RecoveryWindow};
use common::manifest::service::POSTGRES;
use common::size::ByteSize;
use common::time::Timestamp;
use jiff::ZonedDateTime;
use jiff::civil::{DateTime, Time};

use super::orders::ApplicationService;
use crate::connection::Connection;
use crate::error::{CommandError, CommandResult};
use crate::terminal::output::local;

/// The word for the latest time that can be recovered.
const LATEST_KEYWORD: &str = "latest";

/// Reads the time of `--to`, and refuses a time that the service's archive does not contain.
pub(super) async fn parse_recoverable_time(
    connection: &Connection,
    ApplicationService { application, service }: &ApplicationService,
    text: &str,
) -> CommandResult<Timestamp> {
    let action = format!("recover a service of `{}`", application.name);
    let failed = |reason: String| CommandError::failed(&action, reason);

    let archive = connection.get(&ARCHIVE, (application.id, service.name.clone()), &action).await?;
    let Some(last_window) = archive.windows.last() else {
        let error = failed(archive.unavailable.unwrap_or_default());
        return Err(error.next("restore a backup instead, without `--to`"));
    };

    let to = match text {
        LATEST_KEYWORD => archive.latest.unwrap_or(last_window.until),
        _ => parse(text, &ZonedDateTime::now()).map_err(|reason| CommandError::usage(&action, reason))?,
    };
    if !archive.windows.iter().any(|window| window.contains(to)) {
        let error = failed(format!("its archive does not contain {}", local(to)));
        return Err(error.next(format!("choose a time {}", describe(&archive.windows))));
    }

    Ok(to)
}

/// The archive of a PostgreSQL service.
pub(super) async fn archive(
    connection: &Connection,
    application: &ApplicationView,
    service: &ServiceView,
) -> Option<ArchiveView> {
    if service.kind.as_ref()?.as_str() != POSTGRES {
        return None;
    }

    let names = (application.id, service.name.clone());
    let response = connection.client.get(&ARCHIVE, names, &NoQuery {}).await;
    connection.optional(response, &format!("read the archive of `{}`", service.name))
}

/// The lines about an archive in `pm service show`.
pub(super) fn archive_lines(archive: &ArchiveView) -> Vec<String> {
    let state = archive.unavailable.clone().unwrap_or_else(|| {
        let size = ByteSize(archive.bytes);
        let windows = describe(&archive.windows);
        format!("{size}; `restore --to` takes any time {windows}")
    });
    let failure = archive.failure.iter().map(|reason| format!("archiving fails: {reason}"));
    let neighbors = archive.windows.iter().zip(archive.windows.iter().skip(1));
    let gaps = neighbors.map(|(before, after)| format!("a hole from {} to {}", local(before.until), local(after.from)));

    [state].into_iter().chain(gaps).chain(failure).map(|line| format!("archive  {line}")).collect()
}

fn describe(windows: &[RecoveryWindow]) -> String {
    let ranges = windows.iter().map(|window| {
        // Rounded up, so that the printed time can be recovered.
        let first_second = window.from.0.next_multiple_of(1000);
        let from = local(Timestamp(first_second));
        if window.is_open {
            return format!("since {from}");
        }
        if window.until.0 < first_second {
            return format!("at {}", window.until);
        }
        format!("from {from} to {}", local(window.until))
    });
    ranges.collect::<Vec<_>>().join(", or ")
}

/// Reads a past time. Without an offset, it is in the time zone of `now`, and without a date, it is today.
fn parse(text: &str, now: &ZonedDateTime) -> Result<Timestamp, String> {
    let exact = match text.parse::<jiff::Timestamp>() {
        Ok(exact) => exact,
        Err(_) => parse_without_offset(text, now)?,
    };

    let time = Timestamp(u64::try_from(exact.as_millisecond()).unwrap_or_default());
    if exact > now.timestamp() {
        return Err(format!("{} is in the future: for an earlier day, add its date", local(time)));
    }
    Ok(time)
}

/// Reads a time of day, with or without a date, in the time zone of `now`.
fn parse_without_offset(text: &str, now: &ZonedDateTime) -> Result<jiff::Timestamp, String> {
    // Without a colon, `14` would be a time, and a date would be its midnight.
    let civil = if text.contains(':') {
        let today = |_| text.parse::<Time>().map(|time| now.date().to_datetime(time));
        text.parse::<DateTime>().or_else(today).ok()
    } else {
        None
    };
    let Some(civil) = civil else {
        return Err(format!(
            "`{text}` is not a time: write `14:05`, `2026-12-25 14:05:30`, `2026-12-25T13:05:30Z` or `{LATEST_KEYWORD}`"
        ));
    };

    now.time_zone().to_ambiguous_timestamp(civil).unambiguous().map_err(|_| {
        format!("the clocks were changed around `{text}`: add the date and the offset, as in `2026-10-25 02:30+02:00`")
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn times_default_to_today_in_the_local_time_zone() {
        let now: ZonedDateTime = "2026-12-25T15:00[Europe/Berlin]".parse().unwrap();
        let read = |text: &str| parse(text, &now).map(|time| time.to_string());

        for (text, expected) in [
            ("14:05", "2026-12-25T13:05:00Z"),
            ("2026-07-01 14:05:30", "2026-07-01T12:05:30Z"),
            ("2026-12-25 14:05:30+03:00", "2026-12-25T11:05:30Z"),
            ("2026-12-25T13:05:30.25Z", "2026-12-25T13:05:30.25Z"),
        ] {
            assert_eq!(read(text).as_deref(), Ok(expected));
        }
        for (text, expected) in [
            ("15:01", "is in the future"),
            ("14", "is not a time"),
            ("2026-12-24", "is not a time"),
            ("2026-10-25 02:30", "the clocks were changed"),
        ] {
            assert!(read(text).unwrap_err().contains(expected), "{text}");
        }
    }
}
