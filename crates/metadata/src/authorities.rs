//! The cluster's certificate authority, and its successor while it is being replaced.

use auth::Sealed;
use base::{ErrorCode, Wall};
use minicbor::{Decode, Encode};

use crate::apply::{Applied, refuse};
use crate::{CommandResult, Metadata};

/// A certificate authority.
#[derive(Clone, PartialEq, Eq, Debug, Default, Encode, Decode)]
pub struct AuthorityRecord {
    /// X.509, in DER.
    #[cbor(n(0), with = "minicbor::bytes")]
    pub certificate: Vec<u8>,
    #[n(1)]
    pub key: Sealed,
    #[n(2)]
    pub created: Wall,
}

/// A step in the life of an authority.
#[derive(Clone, PartialEq, Eq, Debug, Encode, Decode)]
pub enum AuthorityChange {
    /// Does nothing if the cluster has one.
    #[n(0)]
    Create(#[n(0)] AuthorityRecord),
    /// Adds the successor.
    #[n(1)]
    Prepare(#[n(0)] AuthorityRecord),
    /// Makes the successor the only one.
    #[n(2)]
    Finish,
}

impl Metadata {
    pub(crate) fn change_authority(&mut self, change: &AuthorityChange) -> Applied {
        let refused = |message| refuse(ErrorCode::FailedPrecondition, message);
        match (change, self.authorities.len()) {
            (AuthorityChange::Create(new), 0) | (AuthorityChange::Prepare(new), 1) => {
                self.authorities.push(new.clone())
            }
            (AuthorityChange::Create(_), _) => {}
            (AuthorityChange::Finish, 2) => drop(self.authorities.remove(0)),
            (_, 0) => return refused("the cluster has no certificate authority: `muster access enable` creates one"),
            (AuthorityChange::Prepare(_), _) => {
                return refused("a new authority exists already: switch to it with `muster tls rotate --finish`");
            }
            (AuthorityChange::Finish, _) => return refused("there is no new authority: run `muster tls rotate` first"),
        }
        Ok(CommandResult::Done)
    }
}

#[cfg(test)]
mod tests {
    use super::AuthorityChange::{Create, Finish, Prepare};
    use super::*;

    #[test]
    fn an_authority_is_only_replaced_in_two_steps() {
        let record = |at| AuthorityRecord { created: Wall(at), ..AuthorityRecord::default() };
        let mut metadata = Metadata::default();
        for (change, done, after) in [
            (Prepare(record(1)), false, &[][..]),
            (Create(record(2)), true, &[2]),
            (Create(record(3)), true, &[2]),
            (Finish, false, &[2]),
            (Prepare(record(4)), true, &[2, 4]),
            (Prepare(record(5)), false, &[2, 4]),
            (Finish, true, &[4]),
        ] {
            assert_eq!(metadata.change_authority(&change) == Ok(CommandResult::Done), done, "{change:?}");
            assert_eq!(metadata.authorities.iter().map(|it| it.created.0).collect::<Vec<_>>(), after);
        }
    }
}
