//! Finds the user of an image in its own `/etc/passwd` and `/etc/group`.

use std::io;
use std::path::Path;

use common::application::image::{ImageConfig, ImageSpec};
use package::ImageTree;
use rustix::fs::OFlags;

use super::read_small;

/// The user as whom an image starts.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Account {
    pub(crate) user: u16,
    pub(crate) group: u16,
    pub(crate) groups: Vec<u16>,
    pub(crate) home: String,
}

/// Finds the user that the manifest or the image names.
pub(crate) fn find(tree: &ImageTree, spec: &ImageSpec, config: &ImageConfig) -> io::Result<Account> {
    // Images with a single program have neither file.
    let [users, groups] = ["etc/passwd", "etc/group"].map(|path| {
        let text = tree.resolve(Path::new(path), OFlags::NONBLOCK).and_then(read_small);
        String::from_utf8_lossy(&text.unwrap_or_default()).into_owned()
    });
    let wanted = spec.user.as_deref().unwrap_or_else(|| config.user());
    lookup(wanted, &users, &groups).ok_or_else(|| {
        io::Error::other(format!(
            "its user {wanted:.64?} is not in its /etc/passwd and /etc/group, or has an ID above 65535"
        ))
    })
}

fn lookup(wanted: &str, users: &str, groups: &str) -> Option<Account> {
    let (user, group) = wanted.split_once(':').unwrap_or((wanted, ""));
    let user = if user.is_empty() { "0" } else { user };
    let mut account = Account { user: 0, group: 0, groups: Vec::new(), home: "/".to_owned() };
    match entry(users, user).as_deref() {
        Some([name, _, id, group, _, home, ..]) => {
            (account.user, account.group) = (id.parse().ok()?, group.parse().ok()?);
            (*home).clone_into(&mut account.home);
            let memberships = entries(groups)
                .filter(|fields| fields.get(3).is_some_and(|members| members.split(',').any(|one| one == *name)));
            account.groups = memberships.filter_map(|fields| fields.get(2)?.parse().ok()).collect();
        }
        _ if user == "root" => {}
        _ => account.user = user.parse().ok()?,
    }
    if !group.is_empty() {
        let id = entry(groups, group).and_then(|fields| fields.get(2).copied());
        (account.group, account.groups) = (id.unwrap_or(group).parse().ok()?, Vec::new());
    }
    Some(account)
}

fn entries(text: &str) -> impl Iterator<Item = Vec<&str>> {
    text.lines().map(|line| line.split(':').collect())
}

/// The fields of the line with this name or number.
fn entry<'a>(text: &'a str, wanted: &str) -> Option<Vec<&'a str>> {
    entries(text).find(|fields| [0, 2].iter().any(|index| fields.get(*index) == Some(&wanted)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn users_and_groups_are_names_or_numbers() {
        let users = "root:x:0:0::/root:/bin/sh\nnode:x:1000:1001::/home/node:/bin/sh\n";
        let groups = "root:x:0:\nvideo:x:44:git,node\n";
        let of = |wanted| lookup(wanted, users, groups).map(|one| (one.user, one.group, one.groups, one.home));

        assert_eq!(of(""), Some((0, 0, vec![], "/root".to_owned())));
        assert_eq!(of("1000"), Some((1000, 1001, vec![44], "/home/node".to_owned())));
        assert_eq!(of("node:video"), Some((1000, 44, vec![], "/home/node".to_owned())));
        assert_eq!(of("65532:7"), Some((65_532, 7, vec![], "/".to_owned())));
        assert_eq!((of("git"), of("70000")), (None, None));
    }
}
