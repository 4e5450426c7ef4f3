//! Quotas of Kafka clients: who has which, and which one applies to a client. Each node enforces them by itself.

use std::collections::BTreeMap;

use base::ErrorCode;
use base::limits::QUOTAS_MAX;
use minicbor::{Decode, Encode};

use crate::apply::{Applied, Refusal, invalid, refuse};
use crate::limits::QUOTA_NAME_BYTES_MAX;
use crate::{CommandResult, Metadata};

/// What a quota limits, per second and node.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Encode, Decode)]
#[cbor(index_only)]
pub enum QuotaKind {
    #[n(0)]
    ProducedBytes,
    #[n(1)]
    FetchedBytes,
    /// Time of the threads that handle requests.
    #[n(2)]
    RequestNanos,
}

/// What a quota says of the user, or of the client id.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug, Encode, Decode)]
pub enum QuotaName {
    #[n(0)]
    Named(#[n(0)] String),
    /// Each one that is not named in another quota has this one for itself.
    #[n(1)]
    Default,
    /// Nothing: all share the quota.
    #[n(2)]
    Absent,
}

/// Whose quotas they are.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug, Encode, Decode)]
pub struct QuotaEntity {
    #[n(0)]
    pub user: QuotaName,
    #[n(1)]
    pub client_id: QuotaName,
}

/// The quotas of one entity.
pub type Quotas = BTreeMap<QuotaKind, u64>;

impl QuotaEntity {
    /// Whether it can have quotas.
    ///
    /// # Errors
    /// Why not.
    pub fn check(&self) -> Result<(), Refusal> {
        let names = [&self.user, &self.client_id];
        if names == [&QuotaName::Absent; 2] {
            return Err(invalid("a quota needs a user or a client id"));
        }
        if names.iter().any(|it| matches!(it, QuotaName::Named(name) if name.len() > QUOTA_NAME_BYTES_MAX)) {
            return Err(invalid(format!("a name in a quota has at most {QUOTA_NAME_BYTES_MAX} bytes")));
        }
        Ok(())
    }
}

impl Metadata {
    /// The quota that applies to a client, and whose it is: the most specific one, where the user counts more than the client id.
    #[must_use]
    pub fn quota(&self, user: &str, client_id: &str, kind: QuotaKind) -> Option<(QuotaEntity, u64)> {
        if self.quotas.is_empty() {
            return None;
        }
        let names = |name: &str| [QuotaName::Named(name.to_owned()), QuotaName::Default, QuotaName::Absent];
        let of_user = |user: QuotaName| names(client_id).map(|client_id| QuotaEntity { user: user.clone(), client_id });
        names(user).into_iter().flat_map(of_user).find_map(|entity| {
            let rate = *self.quotas.get(&entity)?.get(&kind)?;
            Some((entity, rate))
        })
    }

    pub(crate) fn set_quotas(&mut self, entity: &QuotaEntity, changes: &[(QuotaKind, Option<u64>)]) -> Applied {
        entity.check()?;
        let mut quotas = self.quotas.get(entity).cloned().unwrap_or_default();
        for (kind, rate) in changes {
            match rate {
                Some(0) => return refuse(ErrorCode::InvalidArgument, "a quota must be greater than 0"),
                Some(rate) => quotas.insert(*kind, *rate),
                None => quotas.remove(kind),
            };
        }
        if quotas.is_empty() {
            self.quotas.remove(entity);
        } else if self.quotas.len() < QUOTAS_MAX || self.quotas.contains_key(entity) {
            self.quotas.insert(entity.clone(), quotas);
        } else {
            let message =
                format!("{QUOTAS_MAX} users and client ids have quotas already: delete some, or set a default");
            return refuse(ErrorCode::InvalidArgument, message);
        }
        Ok(CommandResult::Done)
    }
}

#[cfg(test)]
mod tests {
    use super::QuotaName::{Absent, Default, Named};
    use super::*;

    #[test]
    fn the_most_specific_quota_applies() {
        let (user, client) = (|| Named("u".into()), || Named("c".into()));
        let least_specific_first = [
            (Absent, Default),
            (Absent, client()),
            (Default, Absent),
            (Default, Default),
            (Default, client()),
            (user(), Absent),
            (user(), Default),
            (user(), client()),
        ];
        let (mut state, kind) = (Metadata::default(), QuotaKind::ProducedBytes);
        for (rate, (user, client_id)) in (1..).zip(least_specific_first) {
            let entity = QuotaEntity { user, client_id };
            assert_eq!(state.set_quotas(&entity, &[(kind, Some(rate))]), Ok(CommandResult::Done));
            assert_eq!(state.quota("u", "c", kind), Some((entity, rate)));
        }
        assert_eq!(state.quota("other", "other", kind).map(|(_, rate)| rate), Some(4));
        assert_eq!(state.quota("u", "c", QuotaKind::FetchedBytes), None);
        assert_eq!(Metadata::decode(&state.encode()).unwrap().quotas, state.quotas);
    }
}
