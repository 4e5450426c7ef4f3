//! All ACLs, indexed so that a decision visits only those of its user and name.

use imbl::OrdMap;

use super::{Acl, WILDCARD};

/// By name or prefix. The lists are sorted.
type ByName = OrdMap<Vec<u8>, Vec<Acl>>;

/// The ACLs of a cluster. Clones are cheap.
#[derive(Clone, Default, PartialEq, Eq, Debug)]
pub struct Acls {
    by_user: OrdMap<String, ByName>,
    count: usize,
    digest: u64,
}

impl Acls {
    #[must_use]
    pub fn count(&self) -> usize {
        self.count
    }

    /// Changes whenever the ACLs do.
    #[must_use]
    pub fn digest(&self) -> u64 {
        self.digest
    }

    /// Sorted by user and name.
    pub fn iter(&self) -> impl Iterator<Item = &Acl> {
        self.by_user.values().flat_map(ByName::values).flatten()
    }

    /// Those that name exactly this user.
    pub fn of_user<'a>(&'a self, user: &str) -> impl Iterator<Item = &'a Acl> + use<'a> {
        self.by_user.get(user).into_iter().flat_map(ByName::values).flatten()
    }

    /// Adds it, unless it is there.
    pub fn insert(&mut self, acl: &Acl) {
        let list = self.by_user.entry(acl.user.clone()).or_default().entry(acl.name.clone().into()).or_default();
        if let Err(at) = list.binary_search(acl) {
            list.insert(at, acl.clone());
            (self.count, self.digest) = (self.count + 1, self.digest ^ digest(acl));
        }
    }

    /// Removes it, if it is there.
    pub fn remove(&mut self, acl: &Acl) {
        let Some(by_name) = self.by_user.get_mut(&acl.user) else { return };
        let Some(list) = by_name.get_mut(acl.name.as_bytes()) else { return };
        let Ok(at) = list.binary_search(acl) else { return };
        list.remove(at);
        (self.count, self.digest) = (self.count - 1, self.digest ^ digest(acl));
        if list.is_empty() {
            by_name.remove(acl.name.as_bytes());
        }
        if by_name.is_empty() {
            self.by_user.remove(&acl.user);
        }
    }

    /// Removes those that name this user, so that a later user of the same name inherits nothing.
    pub fn remove_user(&mut self, user: &str) {
        self.clone().of_user(user).for_each(|acl| self.remove(acl));
    }

    /// Those that apply to this user and name, for any type of resource.
    pub(super) fn covering<'a>(&'a self, user: &'a str, name: &'a str) -> impl Iterator<Item = &'a Acl> {
        let of_users = [user, WILDCARD].into_iter().filter_map(|user| self.by_user.get(user));
        let lists = of_users.flat_map(move |it| prefixes(it, name.as_bytes()).chain(it.get(WILDCARD.as_bytes())));
        lists.flatten().filter(move |acl| acl.covers(name))
    }
}

impl FromIterator<Acl> for Acls {
    fn from_iter<I: IntoIterator<Item = Acl>>(all: I) -> Acls {
        let mut acls = Acls::default();
        all.into_iter().for_each(|acl| acls.insert(&acl));
        acls
    }
}

/// The entries whose keys are prefixes of `name`. The greatest key up to `name` either is one, or shows that none is
/// longer than what the two have in common.
fn prefixes<'a>(by_name: &'a ByName, mut name: &'a [u8]) -> impl Iterator<Item = &'a Vec<Acl>> {
    std::iter::from_fn(move || {
        while !name.is_empty() {
            let (key, list) = by_name.get_prev(name)?;
            let common = key.iter().zip(name).take_while(|(a, b)| a == b).count();
            if common == key.len() {
                name = &name[..common.saturating_sub(1)];
                return Some(list);
            }
            name = &name[..common];
        }
        None
    })
}

fn digest(acl: &Acl) -> u64 {
    base::hash64(&acl.to_string().bytes().map(u64::from).collect::<Vec<_>>())
}
