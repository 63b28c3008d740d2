//! Chooses the backend for a request. Pure.
//!
//! Of two random backends, the one with fewer requests in flight is chosen. That balances nearly as well as comparing
//! all of them, needs only two lookups, and avoids sending a burst of requests to the least loaded one. The random
//! number is an argument.

/// The state of a backend that could be chosen.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Candidate {
    /// Can be chosen; has this many requests in flight.
    Usable(u64),
    /// Recently refused a connection, or closed one during this request; chosen only if no other is usable.
    Ejected,
    /// Has already failed this request; never chosen.
    Excluded,
}

/// Chooses one of `count` candidates; `None` if all are excluded.
pub(crate) fn choose(count: usize, random: u64, candidate: impl Fn(usize) -> Candidate) -> Option<usize> {
    if count == 0 {
        return None;
    }

    let first = random_index(random, count);
    if count > 1 {
        let second = (first + 1 + random_index(random.rotate_right(32), count - 1)) % count;
        match (candidate(first), candidate(second)) {
            (Candidate::Usable(first_load), Candidate::Usable(second_load)) => {
                return Some(if second_load < first_load { second } else { first });
            }
            (Candidate::Usable(_), _) => return Some(first),
            (_, Candidate::Usable(_)) => return Some(second),
            (Candidate::Ejected | Candidate::Excluded, Candidate::Ejected | Candidate::Excluded) => {}
        }
    }

    let find = |wanted: fn(Candidate) -> bool| {
        (0..count).map(|step| (first + step) % count).find(|index| wanted(candidate(*index)))
    };
    find(|state| matches!(state, Candidate::Usable(_))).or_else(|| find(|state| state == Candidate::Ejected))
}

/// Maps a random number to `0..count` with Lemire's multiplication method, using its low half.
fn random_index(random: u64, count: usize) -> usize {
    let low = random & u64::from(u32::MAX);
    let count = u64::try_from(count).unwrap_or(u64::MAX) & u64::from(u32::MAX);
    usize::try_from((low * count) >> 32).unwrap_or(0)
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn candidates() -> impl Strategy<Value = Vec<Candidate>> {
        proptest::collection::vec(
            prop_oneof![(0..100_u64).prop_map(Candidate::Usable), Just(Candidate::Ejected), Just(Candidate::Excluded),],
            0..20,
        )
    }

    #[test]
    fn less_loaded_of_two_backends_is_chosen() {
        for random in 0..1000_u64 {
            let random = random.wrapping_mul(0x9E37_79B9_7F4A_7C15);
            assert_eq!(choose(2, random, |index| Candidate::Usable([5, 3][index])), Some(1));
        }
    }

    #[test]
    fn equal_backends_share_the_requests() {
        let mut counts = [0_u32; 5];
        for random in 0..10_000_u64 {
            let random = random.wrapping_mul(0x9E37_79B9_7F4A_7C15).rotate_left(17);
            counts[choose(5, random, |_| Candidate::Usable(0)).unwrap()] += 1;
        }
        assert!(counts.iter().all(|count| (1600..2400).contains(count)), "{counts:?}");
    }

    proptest! {
        #[test]
        fn usable_backend_is_always_found_if_one_exists(list in candidates(), random: u64) {
            let chosen = choose(list.len(), random, |index| list[index]);
            let has_usable = list.iter().any(|candidate| matches!(candidate, Candidate::Usable(_)));
            let has_ejected = list.contains(&Candidate::Ejected);
            match chosen.map(|index| list[index]) {
                Some(Candidate::Usable(_)) => prop_assert!(has_usable),
                Some(Candidate::Ejected) => prop_assert!(!has_usable),
                Some(Candidate::Excluded) => prop_assert!(false, "an excluded one was chosen"),
                None => prop_assert!(!has_usable && !has_ejected),
            }
        }

        #[test]
        fn the_choice_depends_on_its_inputs_alone(list in candidates(), random: u64) {
            let once = choose(list.len(), random, |index| list[index]);
            let again = choose(list.len(), random, |index| list[index]);
            prop_assert_eq!(once, again);
        }
    }
}
