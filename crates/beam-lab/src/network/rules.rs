//! Which nodes reach each other, and how fast.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use rpc::OpError;

use crate::control::{Delay, Groups, Partition};

/// The state of the link between two nodes. It is the same in both directions.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Link {
    /// With this delay.
    Open(Duration),
    Closed,
    /// Connections stay open, and their data is held back.
    Silent,
}

#[derive(Clone, Debug, Default)]
pub(crate) struct Rules {
    pub partition: Option<Partition>,
    delay_of_all_ms: u64,
    /// By pair of nodes, in order.
    delays_ms: BTreeMap<[String; 2], u64>,
}

impl Rules {
    pub fn link(&self, one: &str, other: &str) -> Link {
        match self.partition.as_ref().filter(|partition| separates(&partition.groups, one, other)) {
            Some(partition) if partition.silent => Link::Silent,
            Some(_) => Link::Closed,
            None => {
                let pair = [one.min(other), one.max(other)].map(str::to_owned);
                Link::Open(Duration::from_millis(*self.delays_ms.get(&pair).unwrap_or(&self.delay_of_all_ms)))
            }
        }
    }

    pub fn set_delay(&mut self, Delay { groups, delay_ms }: &Delay) {
        if groups.is_empty() {
            self.delay_of_all_ms = *delay_ms;
            self.delays_ms.clear();
        }
        for one in groups.iter().flatten() {
            for other in groups.iter().flatten().filter(|other| one < *other && separates(groups, one, other)) {
                self.delays_ms.insert([one.clone(), other.clone()], *delay_ms);
            }
        }
        self.delays_ms.retain(|_, delay_ms| *delay_ms != self.delay_of_all_ms);
    }

    pub fn delays(&self) -> Vec<Delay> {
        let all = (self.delay_of_all_ms > 0).then(|| Delay { groups: Vec::new(), delay_ms: self.delay_of_all_ms });
        let pairs = self
            .delays_ms
            .iter()
            .map(|(pair, &delay_ms)| Delay { groups: pair.clone().map(|name| vec![name]).into(), delay_ms });
        all.into_iter().chain(pairs).collect()
    }
}

fn separates(groups: &Groups, one: &str, other: &str) -> bool {
    let group_of = |name: &str| groups.iter().position(|group| group.iter().any(|member| member == name));
    group_of(one).zip(group_of(other)).is_some_and(|(one, other)| one != other)
}

/// `a` for `a@host`. It is unique, since all nodes share one EPMD.
pub(crate) fn without_host(name: &str) -> &str {
    name.split('@').next().unwrap_or(name).trim()
}

/// The groups without hosts. Unknown names are refused: a typing error would let a test pass without any partition.
pub(crate) fn check_groups(groups: &Groups, known: &BTreeSet<String>) -> Result<Groups, OpError> {
    if groups.len() < 2 || groups.iter().any(Vec::is_empty) {
        return Err(OpError::invalid_argument("name at least two groups, each with at least one node, such as a,b c"));
    }
    let mut seen = BTreeSet::new();
    for name in groups.iter().flatten().map(|name| without_host(name)) {
        if !known.contains(name) {
            return Err(unknown_node(name, known));
        }
        if !seen.insert(name) {
            return Err(OpError::invalid_argument(format!("node {name:?} is named twice")));
        }
    }
    Ok(groups.iter().map(|group| group.iter().map(|name| without_host(name).to_owned()).collect()).collect())
}

pub(crate) fn unknown_node<'a>(name: &str, known: impl IntoIterator<Item = &'a String>) -> OpError {
    let known: Vec<&str> = known.into_iter().map(String::as_str).collect();
    let hint =
        if known.is_empty() { "no node has started yet".into() } else { format!("the nodes are {}", known.join(", ")) };
    OpError::not_found(format!("there is no node {name:?}")).hint(rpc::human::shorten(&hint, 400))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn groups(text: &str) -> Groups {
        text.split_whitespace().map(|group| group.split(',').map(str::to_owned).collect()).collect()
    }

    #[test]
    fn only_links_between_groups_are_cut() {
        let rules = Rules { partition: Some(Partition { groups: groups("a,b c"), silent: false }), ..Rules::default() };
        for (one, other, cut) in [("a", "c", true), ("c", "b", true), ("a", "b", false), ("manager", "c", false)] {
            assert_eq!(rules.link(one, other) == Link::Closed, cut, "{one} {other}");
        }
    }

    #[test]
    fn the_latest_delay_of_a_link_counts() {
        let mut rules = Rules::default();
        for (text, delay_ms, expect) in
            [("c a,b", 9, [0, 9, 9]), ("", 5, [5, 5, 5]), ("a b", 0, [0, 5, 5]), ("", 0, [0; 3])]
        {
            rules.set_delay(&Delay { groups: groups(text), delay_ms });
            let links = [("a", "b"), ("a", "c"), ("c", "b")].map(|(one, other)| rules.link(one, other));
            assert_eq!(links, expect.map(|ms| Link::Open(Duration::from_millis(ms))), "{text}");
        }
        assert!(rules.delays().is_empty());
    }

    #[test]
    fn groups_are_checked() {
        let known = BTreeSet::from(["a".to_owned(), "b".to_owned()]);
        assert_eq!(check_groups(&groups("a@host b"), &known), Ok(groups("a b")));
        for (text, problem) in [("a,b", "two groups"), ("a x", "no node \"x\""), ("a,b a@host", "twice")] {
            assert!(check_groups(&groups(text), &known).unwrap_err().message.contains(problem), "{text}");
        }
    }
}
