//! Images: where they come from, and where they are kept.

mod copies;
mod local;
mod registry;

use std::path::PathBuf;
use std::time::Duration;

use anyhow::{Context, ensure};
use serde_json::Value;
use testkit::{Node, Shell, wait_until};

const PATIENCE: Duration = Duration::from_secs(180);

/// Where a node would have the file of an image.
fn file(node: &Node, image: &Value) -> anyhow::Result<PathBuf> {
    let hash = image["digest"].as_str().and_then(|digest| digest.strip_prefix("blake3:")).context("no digest")?;
    Ok(node.data_dir.join("vm-images").join(hash))
}

fn wait_unfinished(node: &Node, count: usize) -> anyhow::Result<()> {
    wait_until(PATIENCE, &format!("the node has {count} unfinished files"), || {
        let found = node.data_dir.join("vm-images/scratch").read_dir().map_or(0, Iterator::count);
        ensure!(found == count, "{found}");
        Ok(())
    })
}
