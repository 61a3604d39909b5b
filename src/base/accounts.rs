//! Users and groups of this host, from passwd(5) and group(5).

use std::fs;

const USERS: &str = "/etc/passwd";
const GROUPS: &str = "/etc/group";

/// Resolves a user name or numeric ID to a UID.
///
/// # Errors
/// There is no such user.
pub fn uid(user: &str) -> Result<u32, String> {
    number(USERS, "user", user)
}

/// Resolves a group name or numeric ID to a GID.
///
/// # Errors
/// There is no such group.
pub fn gid(group: &str) -> Result<u32, String> {
    number(GROUPS, "group", group)
}

/// Returns the name of a user, or `uid 1000` if it has none.
#[must_use]
pub fn user_name(uid: u32) -> String {
    name(USERS, uid).unwrap_or_else(|| format!("uid {uid}"))
}

/// Returns the name of a user, or its ID if it has none.
#[must_use]
pub fn user_or_id(uid: u32) -> String {
    name(USERS, uid).unwrap_or_else(|| uid.to_string())
}

/// Returns the name of a group, or its ID if it has none.
#[must_use]
pub fn group_or_id(gid: u32) -> String {
    name(GROUPS, gid).unwrap_or_else(|| gid.to_string())
}

fn name(file: &str, id: u32) -> Option<String> {
    fs::read_to_string(file).ok()?.lines().find_map(|line| {
        let mut fields = line.split(':');
        let name = fields.next()?;
        (fields.nth(1)?.parse() == Ok(id)).then(|| name.to_owned())
    })
}

/// Resolves a name or numeric ID using `/etc/passwd` or `/etc/group`. In both files, a line starts with `name:password:id`.
fn number(file: &str, kind: &str, name: &str) -> Result<u32, String> {
    if let Ok(number) = name.parse() {
        return Ok(number);
    }
    let text = fs::read_to_string(file).map_err(|error| format!("{file}: {error}"))?;
    let number = text.lines().find_map(|line| {
        let mut fields = line.split(':');
        if fields.next() != Some(name) { None } else { fields.nth(1)?.parse().ok() }
    });
    number.ok_or_else(|| format!("{file} has no {kind} {name}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn users_and_groups_are_found_by_number_and_name() {
        assert_eq!((uid("999"), uid("root")), (Ok(999), Ok(0)));
        assert_eq!((gid("999"), gid("root")), (Ok(999), Ok(0)));
        assert_eq!(uid("no-such-user"), Err("/etc/passwd has no user no-such-user".to_owned()));
        assert_eq!(gid("no-such-group"), Err("/etc/group has no group no-such-group".to_owned()));
        assert_eq!(
            (user_name(0), user_name(4_000_000_000)),
            ("root".to_owned(), "uid 4000000000".to_owned())
        );
    }
}
