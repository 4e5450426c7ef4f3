//! Users and groups, from the image's /etc/passwd and /etc/group, by the rules of the OCI image specification.

use crate::error::Error;

/// Whom a process runs as.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct User {
    pub uid: u32,
    pub gid: u32,
    pub groups: Vec<u32>,
    pub home: String,
}

impl User {
    /// From `USER[:GROUP]`; root if it is empty.
    pub fn find(wanted: &str) -> Result<User, Error> {
        let read = |path| String::from_utf8_lossy(&std::fs::read(path).unwrap_or_default()).into_owned();
        resolve(wanted, &read("/etc/passwd"), &read("/etc/group"))
    }
}

fn resolve(wanted: &str, passwd: &str, groups: &str) -> Result<User, Error> {
    let (user, group) = wanted.split_once(':').unwrap_or((wanted, ""));
    let user = if user.is_empty() { "0" } else { user };
    let account = rows(passwd, 6).find(|row| row[0] == user || row[2] == user);
    let field = |index: usize| account.as_ref().map(|row| row[index]);
    let uid = id(field(2).unwrap_or(user)).ok_or_else(|| Error::UnknownUser(user.to_owned()))?;
    let home = field(5).unwrap_or(if uid == 0 { "/root" } else { "/" }).to_owned();
    if !group.is_empty() {
        let number = rows(groups, 3).find(|row| row[0] == group).map_or(group, |row| row[2]);
        let gid = id(number).ok_or_else(|| Error::UnknownGroup(group.to_owned()))?;
        return Ok(User { uid, gid, groups: vec![gid], home });
    }
    let gid = field(3).and_then(id).unwrap_or(0);
    let joined = rows(groups, 4).filter(|row| row[3].split(',').any(|member| Some(member) == field(0)));
    let others = joined.filter_map(|row| id(row[2])).filter(|other| *other != gid);
    Ok(User { uid, gid, groups: std::iter::once(gid).chain(others).collect(), home })
}

fn rows(table: &str, fields_min: usize) -> impl Iterator<Item = Vec<&str>> {
    table.lines().map(|line| line.split(':').collect::<Vec<_>>()).filter(move |row| row.len() >= fields_min)
}

/// To the kernel, the highest id means "leave it as it is".
fn id(text: &str) -> Option<u32> {
    if text == "root" { Some(0) } else { text.parse().ok().filter(|id| *id != u32::MAX) }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn users_are_found_by_name_and_number() {
        let find = |wanted| resolve(wanted, "broken\napp:x:70:71::/srv:/bin/sh\n", "app:x:71:app\nlogs:x:4:a,app\n");
        for (wanted, uid, groups, home) in [
            ("", 0, vec![0], "/root"),
            ("app", 70, vec![71, 4], "/srv"),
            ("70", 70, vec![71, 4], "/srv"),
            ("app:logs", 70, vec![4], "/srv"),
            ("5:6", 5, vec![6], "/"),
        ] {
            assert_eq!(find(wanted).unwrap(), User { uid, gid: groups[0], groups, home: home.into() });
        }
        for wanted in ["broken", "app:none", "4294967295"] {
            assert!(find(wanted).is_err(), "{wanted}");
        }
    }
}
