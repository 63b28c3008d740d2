//! "Did you mean": finds the allowed word that was probably meant.

use crate::cron::Zone;

/// Longer words are never compared: no key is this long.
const COMPARED_MAX_BYTES: usize = 64;

/// How many letters may be wrong in the longest words.
const DISTANCE_MAX: usize = 3;

/// The shortest word that counts as the stem of a longer word. Shorter words are the beginning of too many others.
const STEM_MIN_BYTES: usize = 4;

/// The candidate of which `word` is probably a misspelling.
pub fn nearest<'a>(word: &str, candidates: impl IntoIterator<Item = &'a str>) -> Option<&'a str> {
    if word.len() > COMPARED_MAX_BYTES {
        return None;
    }

    let normalized = normalize(word);
    candidates
        .into_iter()
        .map(|candidate| (distance(&normalized, candidate), candidate))
        .filter(|(distance, candidate)| *distance <= max_distance(candidate))
        .min_by_key(|(distance, _)| *distance)
        .map(|(_, candidate)| candidate)
}

/// The time zone of which `text` is probably a misspelling, or that is named after this city.
pub(super) fn nearest_zone(text: &str) -> Option<String> {
    let wanted = text.trim().replace(' ', "_");
    let names: Vec<String> = Zone::names().collect();
    let is_near = |name: &&str| name.len().abs_diff(wanted.len()) <= DISTANCE_MAX;

    if wanted.contains('/') {
        let candidates = names.iter().map(String::as_str).filter(is_near);
        return nearest(&wanted, candidates).map(str::to_owned);
    }

    let zone_for_city = |wanted: &str| names.iter().find(|name| is_named_after(name, wanted));
    if let Some(zone) = zone_for_city(&wanted) {
        return Some(zone.clone());
    }

    // Abbreviations such as PST or CEST resemble words with another meaning.
    if wanted.len() <= STEM_MIN_BYTES {
        return None;
    }
    let cities = names.iter().filter_map(|name| city(name)).filter(is_near);
    nearest(&wanted, cities).and_then(zone_for_city).cloned()
}

fn is_named_after(zone: &str, wanted_city: &str) -> bool {
    city(zone).is_some_and(|city| city.eq_ignore_ascii_case(wanted_city))
}

/// The last part of a time zone's name, if it has several.
fn city(zone: &str) -> Option<&str> {
    zone.rsplit_once('/').map(|(_, city)| city)
}

/// The number of wrong letters. Any ending after the whole candidate counts as one wrong letter.
fn distance(wanted: &str, candidate: &str) -> usize {
    let candidate = normalize(candidate);
    if candidate.len() >= STEM_MIN_BYTES && wanted.starts_with(&candidate) {
        return 1;
    }
    strsim::osa_distance(wanted, &candidate)
}

/// Wrong case and wrong separators are the most common mistakes, so they cost nothing.
fn normalize(word: &str) -> String {
    word.to_lowercase().replace('-', "_")
}

/// Allows one wrong letter in a short word, and one in three in longer words, but never more than three.
fn max_distance(candidate: &str) -> usize {
    candidate.len().div_ceil(3).clamp(1, DISTANCE_MAX)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn misspelt_words_are_recognised() {
        let keys = ["quantity", "name", "hostnames", "start_timeout", "env"];

        assert_eq!(nearest("qantity", keys), Some("quantity"));
        assert_eq!(nearest("naem", keys), Some("name"));
        assert_eq!(nearest("Start-Timeout", keys), Some("start_timeout"));
        assert_eq!(nearest("hostname", keys), Some("hostnames"));
        assert_eq!(nearest("environment", keys), None);
        assert_eq!(nearest("quantity_of_instances", keys), Some("quantity"));
        assert_eq!(nearest("replicas", keys), None);
        assert_eq!(nearest(&"name".repeat(1000), keys), None);
    }

    #[test]
    fn misspelt_zones_and_cities_are_recognised() {
        for (text, expected) in [
            ("Europe/Belin", Some("Europe/Berlin")),
            ("Berlin", Some("Europe/Berlin")),
            ("new york", Some("America/New_York")),
            ("America/New York", Some("America/New_York")),
            ("Amsterdm", Some("Europe/Amsterdam")),
            ("PST", None),
            ("Mars/Olympus", None),
            ("", None),
        ] {
            assert_eq!(nearest_zone(text).as_deref(), expected, "{text}");
        }
        assert_eq!(nearest_zone(&"a/".repeat(100)), None);
    }
}
