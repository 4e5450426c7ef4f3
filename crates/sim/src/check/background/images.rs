//! No node removes a sound file of an image that a name, a VM or a revision refers to.

use std::collections::BTreeSet;

use base::NodeId;
use metadata::Metadata;

pub const KEPT: &str = "an image in use is never deleted";

#[derive(Default)]
pub struct Images {
    in_use: BTreeSet<String>,
    /// Digests that went out of use. A node may still remove its file after a restore has brought one back, so the
    /// client that restores checks those.
    released: BTreeSet<String>,
    /// Digests of which a fault has damaged a file. All their copies may be gone.
    pub damaged: BTreeSet<String>,
}

impl Images {
    pub fn committed(&mut self, state: &Metadata) {
        let named = state.images.values().map(|record| &record.image);
        let booted = state.vms.values().filter_map(|vm| vm.spec.options.as_ref()?.image.as_ref());
        let revisions = state.apps.values().flat_map(|app| app.revisions.values());
        let folders = revisions.flat_map(|revision| revision.spec.vm.folders()).map(|folder| &folder.image);
        let in_use: BTreeSet<String> = named.chain(booted).chain(folders).map(|image| image.digest.clone()).collect();
        self.released.extend(self.in_use.difference(&in_use).cloned());
        self.in_use = in_use;
    }

    /// `node` has removed a sound file.
    ///
    /// # Errors
    /// If the image is in use.
    pub fn removed(&self, node: NodeId, digest: &str) -> Result<(), String> {
        if self.in_use.contains(digest) && !self.released.contains(digest) {
            return Err(format!("node {node} removed {digest}, which a name, a VM or a revision refers to"));
        }
        Ok(())
    }
}
