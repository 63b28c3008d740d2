//! Finds the user of an image in its own `/etc/passwd` and `/etc/group`.

use std::io::{self, ErrorKind};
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
    let users = read_accounts(tree, "etc/passwd")?;
    let groups = read_accounts(tree, "etc/group")?;

    let wanted = spec.user.as_deref().unwrap_or_else(|| config.user());
    lookup(wanted, &users, &groups).ok_or_else(|| {
        io::Error::other(format!(
            "its user {wanted:.64?} is not in its /etc/passwd and /etc/group, or has an ID above 65535"
        ))
    })
}

/// Reads a list of users or groups. It is empty if the file is missing, as in images with a single program.
fn read_accounts(tree: &ImageTree, path: &str) -> io::Result<String> {
    match tree.resolve(Path::new(path), OFlags::NONBLOCK).and_then(read_small) {
        Ok(bytes) => Ok(String::from_utf8_lossy(&bytes).into_owned()),
        Err(error) if matches!(error.kind(), ErrorKind::NotFound | ErrorKind::NotADirectory) => Ok(String::new()),
        Err(error) => Err(io::Error::new(error.kind(), format!("could not read its /{path}: {error}"))),
    }
}

fn lookup(wanted: &str, users: &str, groups: &str) -> Option<Account> {
    let (user, group) = wanted.split_once(':').unwrap_or((wanted, ""));
    let user = if user.is_empty() { "0" } else { user };

    let mut account = Account { user: 0, group: 0, groups: Vec::new(), home: "/".to_owned() };
    match entry(users, user).as_deref() {
        Some([name, _, id, group, _, home, ..]) => {
            account.user = id.parse().ok()?;
            account.group = group.parse().ok()?;
            (*home).clone_into(&mut account.home);
            account.groups = groups_with_member(groups, name);
        }
        _ if user == "root" => {}
        _ => account.user = user.parse().ok()?,
    }

    if !group.is_empty() {
        let id = entry(groups, group).and_then(|fields| fields.get(2).copied());
        account.group = id.unwrap_or(group).parse().ok()?;
        account.groups = Vec::new();
    }
    Some(account)
}

/// The IDs of the groups in `/etc/group` that list a user as a member.
fn groups_with_member(groups: &str, user: &str) -> Vec<u16> {
    let mut ids = Vec::new();
    for fields in entries(groups) {
        if let [_name, _password, id, members, ..] = fields.as_slice()
            && members.split(',').any(|member| member == user)
            && let Ok(id) = id.parse::<u16>()
        {
            ids.push(id);
        }
    }
    ids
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
        let account_of = |wanted| {
            lookup(wanted, users, groups).map(|account| (account.user, account.group, account.groups, account.home))
        };

        assert_eq!(account_of(""), Some((0, 0, vec![], "/root".to_owned())));
        assert_eq!(account_of("1000"), Some((1000, 1001, vec![44], "/home/node".to_owned())));
        assert_eq!(account_of("node:video"), Some((1000, 44, vec![], "/home/node".to_owned())));
        assert_eq!(account_of("65532:7"), Some((65_532, 7, vec![], "/".to_owned())));
        assert_eq!((account_of("git"), account_of("70000")), (None, None));
    }

    #[test]
    fn unreadable_list_of_users_does_not_count_as_missing() {
        let root = tempfile::tempdir().unwrap();
        std::fs::create_dir_all(root.path().join("etc/passwd")).unwrap();
        let tree = ImageTree::open(root.path(), None, package::Limits::default()).unwrap();

        let unreadable = read_accounts(&tree, "etc/passwd");
        let missing = read_accounts(&tree, "etc/group");

        assert_eq!(unreadable.unwrap_err().kind(), ErrorKind::IsADirectory);
        assert_eq!(missing.unwrap(), "");
    }
}
