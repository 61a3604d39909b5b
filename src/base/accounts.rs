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

/// Returns the default group of a user, if it has an entry.
#[must_use]
pub fn default_gid(uid: u32) -> Option<u32> {
    fs::read_to_string(USERS).ok()?.lines().find_map(|line| {
        let mut fields = line.split(':').skip(2);
        (fields.next()?.parse() == Ok(uid)).then(|| fields.next()?.parse().ok())?
    })
}

/// Returns the groups that list a user as a member.
#[must_use]
pub fn memberships(uid: u32) -> Vec<u32> {
    let groups = fs::read_to_string(GROUPS).unwrap_or_default();
    name(USERS, uid).map(|user| groups_with(&user, &groups)).unwrap_or_default()
}

fn groups_with(user: &str, groups: &str) -> Vec<u32> {
    let with_user = |line: &str| {
        let mut fields = line.split(':').skip(2);
        let gid = fields.next()?.parse().ok()?;
        fields.next()?.split(',').any(|member| member == user).then_some(gid)
    };
    groups.lines().filter_map(with_user).collect()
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
    fn a_user_has_its_default_group_and_those_that_list_it() {
        assert_eq!((default_gid(0), default_gid(4_000_000_000)), (Some(0), None));
        assert_eq!(groups_with("redis", "redis:x:1:\nkeys:x:2:www,redis\nbroken\nother:x:3:redis2\n"), [2]);
    }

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
