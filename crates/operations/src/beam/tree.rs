//! `beam.tree`: supervision trees.

use beam::{Tree, TreeEntry, TreeOptions};
use ports::{BeamRequest, Ports};
use rpc::{Call, Example, Method, OpError, Operation};
use schemars::JsonSchema;
use serde::Deserialize;

use super::holder::Attached;
use super::text;

/// Deeper levels are not indented further.
const INDENT_MAX: u32 = 64;

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
struct Input {
    /// The attached Erlang cluster. Needed if there are several.
    cluster: Option<String>,
    /// Only this Erlang node.
    node: Option<String>,
    /// Only this application.
    app: Option<String>,
    /// Only the tree under this supervisor: a pid or a registered name.
    root: Option<String>,
    /// How many levels to show below each root.
    depth: Option<u32>,
}

pub(super) fn operation() -> Operation<Ports> {
    let summary = "Show the supervision trees of all Erlang nodes";
    super::for_viewers(Operation::new("beam.tree", summary, (Method::Get, "/v1/beam/tree"), run))
        .docs("A supervisor that does not answer is shown with the reason, and with the children that its links show.")
        .examples(&[Example { command: "muster beam tree --app shop", says: "one application on every node" }])
        .positional(&["cluster"])
        .escaped_text(render)
}

async fn run(call: Call<Ports>, Input { cluster, node, app, root, depth }: Input) -> Result<Tree, OpError> {
    let request = BeamRequest::Tree(TreeOptions { node, application: app, root, depth });
    Attached::view(&call, cluster.as_deref()).await?.ask(request).await
}

fn render(tree: Tree) -> String {
    let trees = tree.entries.chunk_by(|_, next| next.depth > 0).map(|entries| {
        let application = entries[0].application.as_ref().map(|name| format!("{name} on ")).unwrap_or_default();
        text::section(
            &format!("{application}{}", entries[0].node),
            branches(entries.iter().map(|it| (it.depth, label(it)))),
        )
    });
    let truncated = text::section("Too large to show in full (use --app, --root or --depth)", tree.truncated);
    let empty = tree.entries.is_empty().then(|| "no supervision trees".to_owned());
    rpc::human::paragraphs(trees.chain(empty).chain([truncated, text::silent(&tree.silent)]))
}

/// Drawn from the bottom up, because a branch's shape depends on whether siblings follow.
pub(crate) fn branches(entries: impl DoubleEndedIterator<Item = (u32, String)>) -> Vec<String> {
    let (mut lines, mut continues) = (Vec::new(), Vec::new());
    for (depth, label) in entries.rev() {
        continues.resize(depth.min(INDENT_MAX) as usize, false);
        let mut line = String::new();
        if let Some((own, ancestors)) = continues.split_last_mut() {
            line.extend(ancestors.iter().map(|continues| if *continues { "│  " } else { "   " }));
            line.push_str(if std::mem::replace(own, true) { "├─ " } else { "└─ " });
        }
        lines.push(line + &label);
    }
    lines.reverse();
    lines
}

fn label(TreeEntry { id, name, pid, note, label, restarts, .. }: &TreeEntry) -> String {
    let other_id = id.as_ref().filter(|_| name.is_some() && name != id).map(|id| format!("(id {id})"));
    let restarts = restarts.as_ref().filter(|it| it.count > 0).map(|it| {
        let last =
            it.last_s.map(|s| format!(", the last {} ago", rpc::human::duration(s.max(1).saturating_mul(1_000))));
        format!(
            "[{}{}; allows {} in {}s]",
            rpc::human::count(it.count as usize, "restart"),
            last.unwrap_or_default(),
            it.intensity,
            it.period_s
        )
    });
    let parts = [
        name.clone().or(id.clone()),
        pid.clone(),
        other_id,
        label.clone(),
        restarts,
        note.as_ref().map(|note| format!("[{note}]")),
    ];
    parts.into_iter().flatten().collect::<Vec<_>>().join(" ")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_branch_continues_only_to_a_later_sibling() {
        let entries = [0, 1, 2, 2, 1, 2].map(|depth| (depth, "x".to_owned()));
        assert_eq!(branches(entries.into_iter()), ["x", "├─ x", "│  ├─ x", "│  └─ x", "└─ x", "   └─ x"]);
    }
}
