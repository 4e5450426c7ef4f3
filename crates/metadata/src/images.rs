//! Images of VMs: what each name means, and which nodes have which file.
//!
//! A file is needed while a name or a VM refers to it. Nodes report what they have; they copy and remove files themselves.

use std::collections::{BTreeMap, BTreeSet};

use base::simulation::{Plant, planted};
use base::{ErrorCode, NodeId, Wall, hash64};
use compute::{ImageRef, VmRecord};
use minicbor::{Decode, Encode};

use crate::apply::{Applied, invalid, not_found, refuse};
use crate::{CommandResult, Metadata, NodeLifecycle, NodeRecord};

/// The image that every node builds for itself.
pub const IMAGE_BUILT_IN: &str = "minimal";
/// Nodes that keep each image, so that a VM can start elsewhere when one of them is lost.
pub const IMAGE_COPIES: usize = 2;
/// Names of images in a cluster.
pub const IMAGES_MAX: usize = 1_000;
const NAME_BYTES_MAX: usize = 255;

/// What a name means.
#[derive(Clone, PartialEq, Eq, Debug, Encode, Decode)]
pub struct ImageRecord {
    #[n(0)]
    pub image: ImageRef,
    /// The reference or path that it came from.
    #[n(1)]
    pub source: String,
    /// The state of that source at the time, such as the digest of a manifest.
    #[n(2)]
    pub fingerprint: Option<String>,
    #[n(3)]
    pub imported: Wall,
}

/// A change to the images.
#[derive(Clone, PartialEq, Eq, Debug, Encode, Decode)]
pub enum ImageChange {
    /// Gives a name to a file that `node` has. VMs keep what the name meant before.
    #[n(0)]
    Put {
        #[n(0)]
        name: String,
        #[n(1)]
        record: Box<ImageRecord>,
        #[n(2)]
        node: NodeId,
    },
    /// Removes a name.
    #[n(1)]
    Delete {
        #[n(0)]
        name: String,
    },
    /// A node has a file, or no longer has it.
    #[n(2)]
    Report {
        #[n(0)]
        digest: String,
        #[n(1)]
        node: NodeId,
        #[n(2)]
        present: bool,
    },
}

/// What a node has to do so that its files and the tables agree.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct ImageChores {
    pub reports: Vec<ImageChange>,
    /// Digests of files to remove, after the reports.
    pub removals: Vec<String>,
}

/// Why an image cannot have a name.
#[derive(Clone, Copy, PartialEq, Eq, Debug, thiserror::Error)]
pub enum ImageNameError {
    #[error("`{IMAGE_BUILT_IN}` is the built-in image")]
    BuiltIn,
    #[error(
        "an image's name has up to {NAME_BYTES_MAX} letters, digits and `._-/:@`, and begins with a letter or digit"
    )]
    Malformed,
}

/// Whether an image can have that name. References to registries can.
///
/// # Errors
/// The name is malformed, or is that of the built-in image.
pub fn valid_image_name(name: &str) -> Result<(), ImageNameError> {
    if name == IMAGE_BUILT_IN {
        return Err(ImageNameError::BuiltIn);
    }
    let inside = |c: char| c.is_ascii_alphanumeric() || "._-/:@".contains(c);
    if name.len() > NAME_BYTES_MAX
        || !name.starts_with(|c: char| c.is_ascii_alphanumeric())
        || !name.chars().all(inside)
    {
        return Err(ImageNameError::Malformed);
    }
    Ok(())
}

impl Metadata {
    pub(crate) fn change_images(&mut self, change: &ImageChange) -> Applied {
        match change {
            ImageChange::Put { name, record, node } => {
                self.find_node(*node)?;
                valid_image_name(name).map_err(invalid)?;
                if self.images.len() >= IMAGES_MAX && !self.images.contains_key(name) {
                    let message = format!("the cluster has {IMAGES_MAX} images, its maximum; delete some");
                    return refuse(ErrorCode::FailedPrecondition, message);
                }
                self.set_image_copy(&record.image.digest, *node, true);
                self.images.insert(name.clone(), ImageRecord::clone(record));
            }
            ImageChange::Delete { name } => {
                self.images.remove(name).ok_or_else(|| not_found(format!("there is no image {name:?}")))?;
            }
            ImageChange::Report { digest, node, present } => {
                self.find_node(*node)?;
                self.set_image_copy(digest, *node, *present);
            }
        }
        Ok(CommandResult::Done)
    }

    fn set_image_copy(&mut self, digest: &str, node: NodeId, present: bool) {
        let mut nodes: BTreeSet<_> = self.image_copies.remove(digest).unwrap_or_default();
        nodes.remove(&node);
        nodes.extend(present.then_some(node));
        if !nodes.is_empty() {
            self.image_copies.insert(digest.to_owned(), nodes);
        }
    }

    pub(crate) fn forget_image_copies(&mut self, node: NodeId) {
        for digest in self.image_copies.clone().keys() {
            self.set_image_copy(digest, node, false);
        }
    }

    /// The VMs that boot or mount imported images, now or after a rollback.
    pub fn image_users(&self) -> impl Iterator<Item = (&VmRecord, &ImageRef)> {
        self.vms.values().flat_map(|vm| {
            let all = vm
                .spec
                .images()
                .chain(vm.previous_spec().into_iter().flat_map(compute::VmSpec::images))
                .chain(vm.suspended());
            let mut seen = BTreeSet::new();
            all.filter(move |image| seen.insert(&image.digest)).map(move |image| (vm, image))
        })
    }

    /// The files that names, VMs, apps, jobs or a restore refer to, by digest.
    #[must_use]
    pub fn needed_images(&self) -> BTreeMap<&str, &ImageRef> {
        let named = self.images.values().map(|record| &record.image);
        let booted = self.image_users().map(|(_, image)| image).filter(|_| !planted(Plant::ImagesOfVmsNotNeeded));
        let staged = self.restoring().into_iter().flat_map(|staged| &staged.images);
        let revisions = self.apps.values().flat_map(|app| app.revisions.values());
        let deployed = revisions
            .map(|revision| &revision.spec.vm)
            .chain(self.jobs.values().map(|job| &job.spec.vm))
            .flat_map(compute::VmSpec::images)
            .filter(|_| !planted(Plant::ImagesOfRevisionsNotNeeded));
        named.chain(booted).chain(deployed).chain(staged).map(|image| (image.digest.as_str(), image)).collect()
    }

    /// The nodes that have a file, by id.
    pub fn image_holders(&self, digest: &str) -> impl Iterator<Item = NodeId> + use<'_> {
        self.image_copies.get(digest).into_iter().flatten().copied()
    }

    /// Whether a file needs another copy. Those on nodes that are lost, leave or are not `up` do not count.
    pub fn image_lacks_copies(&self, digest: &str, up: impl Fn(NodeId) -> bool) -> bool {
        let wanted = self.nodes.keys().filter(|node| self.holds(**node)).count().clamp(1, IMAGE_COPIES);
        self.image_holders(digest).filter(|node| self.holds(*node) && up(*node)).count() < wanted
    }

    /// The nodes that could take another copy, the best first: active, in another zone, able to run VMs.
    #[must_use]
    pub fn image_candidates(&self, digest: &str) -> Vec<NodeId> {
        let holders: Vec<NodeId> = self.image_holders(digest).filter(|node| self.holds(*node)).collect();
        let lot = hash64(&digest.bytes().map(u64::from).collect::<Vec<_>>());
        let rank = |record: &NodeRecord| {
            let (node, idle) = (record.member.node, record.member.capabilities.hypervisors.is_empty());
            let crowded = holders.iter().any(|holder| self.domain_of(*holder) == record.domain());
            ((record.lifecycle != NodeLifecycle::Active, crowded, idle, hash64(&[lot, node.0])), node)
        };
        let ranked: BTreeSet<_> = self.nodes.values().map(rank).collect();
        ranked.into_iter().map(|(_, node)| node).filter(|node| self.holds(*node) && !holders.contains(node)).collect()
    }

    /// How many files must still be copied before `node` can leave. Nothing is expected of a dead node.
    #[must_use]
    pub fn images_to_hand_over(&self, node: NodeId) -> usize {
        if self.nodes.get(&node).is_none_or(|record| record.lifecycle != NodeLifecycle::Leaving) {
            return 0;
        }
        let own = self.needed_images().into_keys().filter(|digest| self.image_holders(digest).any(|it| it == node));
        own.filter(|digest| self.image_lacks_copies(digest, |_| true)).count()
    }

    /// For a node with these `files`, each a digest and a length. The state must be current: an old one would have the node
    /// remove what was imported since.
    #[must_use]
    pub fn image_chores(&self, node: NodeId, files: &BTreeMap<String, u64>) -> ImageChores {
        let needed = self.needed_images();
        let is_good = |digest: &&String| needed.get(digest.as_str()).is_some_and(|image| image.bytes == files[*digest]);
        let (good, bad): (BTreeSet<_>, BTreeSet<_>) = files.keys().partition(is_good);
        let recorded =
            self.image_copies.iter().filter(|(_, nodes)| nodes.contains(&node)).map(|(digest, _)| digest).collect();
        let report =
            |digest: &&String| ImageChange::Report { digest: (*digest).clone(), node, present: good.contains(digest) };
        ImageChores {
            reports: good.symmetric_difference(&recorded).map(report).collect(),
            removals: bad.into_iter().cloned().collect(),
        }
    }
}
