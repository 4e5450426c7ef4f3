//! How the members of a cluster are connected.

use crate::limits::FULL_MESH_NODES_MAX;
use crate::simulation::{Plant, planted};

/// Which members keep connections to each other (docs/contribute/design/large-clusters.md).
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub enum Mesh {
    /// Every node is connected to every other.
    #[default]
    Full,
    /// Nodes are connected only while they have something to say to each other.
    Sparse,
}

impl Mesh {
    /// The mesh of a cluster with this many members.
    #[must_use]
    pub fn of(members: usize) -> Mesh {
        if members <= FULL_MESH_NODES_MAX || planted(Plant::FullMeshAtAnySize) { Mesh::Full } else { Mesh::Sparse }
    }
}
