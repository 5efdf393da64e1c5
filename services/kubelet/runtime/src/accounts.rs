//! Users and groups by an image's `/etc/passwd` and `/etc/group`. Pure.

use super::User;

/// A user with more groups is not reported: they would be in each status of the pod.
pub const GROUPS_MAX: usize = 1024;

pub fn id(text: &str) -> Option<i64> {
    text.parse::<u32>().ok().map(i64::from)
}

/// The entries of a file of accounts: name, id, and the column after it.
fn entries(file: &str) -> impl Iterator<Item = (&str, i64, &str)> {
    file.lines().filter_map(|line| {
        let mut columns = line.trim().split(':');
        Some((columns.next()?, id(columns.nth(1)?)?, columns.next().unwrap_or_default()))
    })
}

/// The home folder of a user, as runc chooses it.
pub fn home(uid: i64, passwd: &str) -> &str {
    let own = passwd.lines().find(|line| entries(line).any(|(_, known, _)| known == uid));
    own.and_then(|line| line.trim().split(':').nth(5)).filter(|home| !home.is_empty()).unwrap_or("/")
}

/// `name` is "user" or "user:group", each a name or an id; `added` are ids of further groups. Pure.
pub fn resolve(name: &str, added: &[String], passwd: &str, groups: &str) -> Option<User> {
    let (user, group) = name.split_once(':').unwrap_or((name, ""));
    let user = if user.is_empty() { "0" } else { user };
    let account = entries(passwd).find(|(name, uid, _)| id(user).map_or(*name == user, |wanted| wanted == *uid));
    let uid = id(user).or(account.map(|(_, uid, _)| uid))?;
    let gid = match group {
        "" => account.and_then(|(.., gid)| id(gid)).unwrap_or(0),
        group => id(group).or_else(|| entries(groups).find(|(name, ..)| *name == group).map(|(_, gid, _)| gid))?,
    };
    // Only a user without an explicit group gets the groups that it is a member of.
    let member = account.filter(|_| group.is_empty()).map(|(name, ..)| name);
    let joined = entries(groups).filter(|(.., members)| members.split(',').any(|name| Some(name) == member));
    let mut all = vec![gid];
    for gid in joined.map(|(_, gid, _)| gid).chain(added.iter().filter_map(|gid| id(gid))) {
        if !all.contains(&gid) {
            all.push(gid);
        }
        if all.len() > GROUPS_MAX {
            return None;
        }
    }
    Some(User { uid, gid, groups: all })
}
