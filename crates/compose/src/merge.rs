//! Merges a later file or an extending service into an earlier one (<https://docs.docker.com/reference/compose-file/merge/>).

use std::collections::BTreeMap;

use textfiles::yaml::{Content, Node, Tag};

use crate::field::Field;
use crate::sources::Sources;

/// `path` has the keys that lead to both values.
pub(crate) fn merge(sources: &Sources, path: &[&str], earlier: &Node, later: &Node) -> Node {
    let in_service = if let ["services", _, rest @ ..] = path { rest } else { &[] };
    let content = match (in_service, &*earlier.content, &*later.content) {
        _ if later.tag.is_some() || earlier.tag == Some(Tag::Reset) => return later.clone(),
        (["command" | "entrypoint"] | ["healthcheck", "test"], ..) | (_, Content::Null, _) => return later.clone(),
        (_, _, Content::Null) => return earlier.clone(),
        (["environment" | "extra_hosts"] | ["build", "args"], ..) => merge_pairs(earlier, later),
        (["volumes" | "secrets" | "configs"], ..) => merge_mounts(sources, earlier, later),
        (["depends_on" | "networks" | "build"], ..) | (_, Content::Map(_), Content::Map(_)) => {
            let mut all = fields(earlier);
            for (key, node) in fields(later) {
                let merged = all.get(&key).map(|old| merge(sources, &[path, &[&key]].concat(), old, &node));
                all.insert(key, merged.unwrap_or(node));
            }
            Content::Map(all)
        }
        (["env_file"], ..) | (_, Content::List(_), Content::List(_)) => {
            Content::List([items(earlier), items(later)].concat())
        }
        _ => return later.clone(),
    };
    Node::new(earlier.line, content)
}

fn items(node: &Node) -> Vec<Node> {
    match &*node.content {
        Content::List(items) => items.clone(),
        _ => vec![node.clone()],
    }
}

fn raw_text(node: &Node) -> Option<&str> {
    if let Content::Text(text) = &*node.content { Some(text) } else { None }
}

/// The long form of a mapping: a list has names without options, and a text is the context of a build.
pub(crate) fn fields(node: &Node) -> BTreeMap<String, Node> {
    match &*node.content {
        Content::Map(fields) => fields.clone(),
        Content::List(names) => names
            .iter()
            .filter_map(|name| Some((raw_text(name)?.to_owned(), Node::new(name.line, Content::Null))))
            .collect(),
        Content::Text(_) => [("context".to_owned(), node.clone())].into(),
        Content::Null => BTreeMap::new(),
    }
}

/// The result is a list of `NAME[=VALUE]`, in which the last of a name counts. Only that form can have a variable as a name.
fn merge_pairs(earlier: &Node, later: &Node) -> Content {
    let mut all: Vec<Node> = Vec::new();
    for node in [earlier, later] {
        let Content::Map(pairs) = &*node.content else {
            all.extend(items(node));
            continue;
        };
        for (name, value) in pairs {
            let name = name.replace('$', "$$");
            match &*value.content {
                _ if value.tag == Some(Tag::Reset) => {
                    all.retain(|pair| raw_text(pair).and_then(|it| it.split('=').next()) != Some(&name))
                }
                Content::Null => all.push(Node::new(value.line, Content::Text(name))),
                Content::Text(text) => all.push(Node::new(value.line, Content::Text(format!("{name}={text}")))),
                Content::List(_) | Content::Map(_) => all.push(value.clone()),
            }
        }
    }
    Content::List(all)
}

/// A later mount takes the place of an earlier one with the same target.
fn merge_mounts(sources: &Sources, earlier: &Node, later: &Node) -> Content {
    let mut all = Vec::new();
    let mut places = BTreeMap::new();
    for mount in [items(earlier), items(later)].concat() {
        let target = crate::mounts::target(&Field::root(&mount, sources));
        let place = target.map_or(all.len(), |target| *places.entry(target).or_insert(all.len()));
        match all.get_mut(place) {
            Some(replaced) => *replaced = mount,
            None => all.push(mount),
        }
    }
    Content::List(all)
}
