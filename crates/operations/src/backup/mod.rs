//! Backups. The node that reaches the store does the work; these operations choose it and pass on what it reports.

pub(crate) mod calls;
mod create;
mod delete;
mod list;
mod progress;
mod restore;
mod schedule;
mod status;
mod store;
mod unschedule;
mod verify;

use metadata::SealedFor;

pub(crate) fn operations() -> Vec<rpc::Operation<crate::Ports>> {
    vec![
        create::operation(),
        delete::operation(),
        list::operation(),
        restore::operation(),
        schedule::operation(),
        status::operation(),
        unschedule::operation(),
        verify::operation(),
    ]
}

/// The purpose with which a value of the cluster's state is sealed.
#[must_use]
pub fn sealed_purpose(value: SealedFor<'_>) -> String {
    match value {
        SealedFor::Secret(name) => metadata::secret_purpose(name),
        SealedFor::WebhookUrl => metadata::WEBHOOK_URL_PURPOSE.into(),
        SealedFor::Authority => crate::tls::KEY_PURPOSE.into(),
        SealedFor::SsoClient => crate::sso::SECRET_PURPOSE.into(),
        SealedFor::Beam => crate::BEAM_SECRET.into(),
    }
}
