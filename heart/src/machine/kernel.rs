//! Checks whether the kernel is new enough for sandboxes.

/// The first version with `mount_setattr`.
const OLDEST: [u32; 2] = [5, 12];

/// The reason why this machine's kernel cannot isolate applications, if it is too old.
#[must_use]
pub fn too_old() -> Option<String> {
    describe_if_old(&rustix::system::uname().release().to_string_lossy())
}

fn describe_if_old(release: &str) -> Option<String> {
    let mut numbers = release.split(['.', '-']).map(str::parse::<u32>);
    let version = [numbers.next()?.ok()?, numbers.next()?.ok()?];
    (version < OLDEST).then(|| {
        format!(
            "Linux {release} is too old for sandboxes, which need {}.{}",
            OLDEST[0], OLDEST[1]
        )
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn kernels_before_5_12_are_too_old() {
        let releases = [
            "4.18.0-553.el8_10.x86_64",
            "5.4.0-216-generic",
            "5.14.0-570.el9",
            "6.1.0-37-amd64",
        ];
        assert_eq!(
            releases.map(|one| describe_if_old(one).is_some()),
            [true, true, false, false]
        );
    }
}
