//! Puts the common schedules of crons into words.

const WEEKDAY_NAMES: [&str; 7] = ["Sunday", "Monday", "Tuesday", "Wednesday", "Thursday", "Friday", "Saturday"];

/// A schedule such as `Every Monday at 03:30`; none if the expression is too unusual for a short phrase.
pub(crate) fn describe(expression: &str) -> Option<String> {
    let expression = match expression.trim() {
        "@hourly" => "0 * * * *",
        "@daily" | "@midnight" => "0 0 * * *",
        "@weekly" => "0 0 * * 0",
        "@monthly" => "0 0 1 * *",
        other => other,
    };
    let fields: Vec<&str> = expression.split_whitespace().collect();
    let [minute, hour, day, "*", weekday] = fields[..] else {
        return None;
    };

    let number = |field: &str| field.parse::<u8>().ok();
    // Other steps leave a shorter interval at the end of the hour or day.
    let step = |field: &str, period: u8| {
        let step = number(field.strip_prefix("*/")?)?;
        (step > 1 && period.is_multiple_of(step)).then_some(step)
    };
    let time_of_day = || Some(format!("at {:02}:{:02}", number(hour)?, number(minute)?));

    Some(match (minute, hour, day, weekday) {
        ("*", "*", "*", "*") => "Every minute".to_owned(),
        (_, "*", "*", "*") => match number(minute) {
            Some(minute) => format!("Every hour at :{minute:02}"),
            None => format!("Every {} minutes", step(minute, 60)?),
        },
        (_, _, "*", "*") => match step(hour, 24) {
            Some(hours) => format!("Every {hours} hours at :{:02}", number(minute)?),
            None => format!("Every day {}", time_of_day()?),
        },
        (_, _, "*", _) => match weekday.split_once('-') {
            Some((first, last)) => format!("{} to {} {}", day_name(first)?, day_name(last)?, time_of_day()?),
            None => format!("Every {} {}", day_name(weekday)?, time_of_day()?),
        },
        (_, _, _, "*") => format!("On day {} of the month {}", number(day)?, time_of_day()?),
        _ => return None,
    })
}

fn day_name(field: &str) -> Option<&'static str> {
    match field.parse::<usize>() {
        Ok(number) => WEEKDAY_NAMES.get(number % WEEKDAY_NAMES.len()).copied(),
        Err(_) => WEEKDAY_NAMES.into_iter().find(|day| day[..3].eq_ignore_ascii_case(field)),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_common_schedules_get_a_description() {
        for (expression, expected) in [
            ("* * * * *", Some("Every minute")),
            ("*/5 * * * *", Some("Every 5 minutes")),
            ("@hourly", Some("Every hour at :00")),
            ("15 */6 * * *", Some("Every 6 hours at :15")),
            ("30 3 * * *", Some("Every day at 03:30")),
            ("0 9 * * mon-FRI", Some("Monday to Friday at 09:00")),
            ("0 0 * * 7", Some("Every Sunday at 00:00")),
            ("@monthly", Some("On day 1 of the month at 00:00")),
            ("*/7 * * * *", None),
            ("0 0 13 * FRI", None),
            ("0 0 * * 5L", None),
            ("0 0 * 1 *", None),
        ] {
            assert_eq!(describe(expression).as_deref(), expected, "{expression}");
        }
    }
}
