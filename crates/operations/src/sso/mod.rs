//! Single sign-on: the identity provider, the roles of its groups, and logins through it.

mod configure;
mod disable;
mod finish;
mod grant;
mod logout;
mod offer;
mod revoke;
mod show;
pub(crate) mod start;

use std::sync::Arc;

use auth::sso::Subject;
use metadata::{Command, Sso, SsoChange};
use ports::{Ports, SSO_SECRET_PURPOSE, SsoClient, failure};
use rpc::{Call, Limits, OpError, Operation};

use self::show::SsoView;
use crate::common::{command, latest};

pub(crate) fn operations() -> Vec<Operation<Ports>> {
    vec![
        configure::operation(),
        disable::operation(),
        finish::operation(),
        grant::operation(),
        logout::operation(),
        offer::operation(),
        revoke::operation(),
        show::operation(),
        start::operation(),
    ]
}

/// [`Sso::admit`] for callers of the API.
///
/// # Errors
/// `permission_denied` without a group that has a role.
pub fn admit_subject(sso: &Sso, subject: &Subject) -> Result<Subject, OpError> {
    sso.admit(subject).map_err(|refusal| {
        OpError::new(refusal.code, refusal.message).hint("an administrator can run `muster sso grant GROUP ROLE`")
    })
}

/// For each address. Anybody can make these calls, and they reach the issuer.
fn login_limits() -> Limits {
    Limits { concurrent: 16, per_second: 5, burst: 100, ..Limits::default() }
}

async fn change(call: &Call<Ports>, change: SsoChange) -> Result<SsoView, OpError> {
    let (_, metadata) = command(call, Command::ChangeSso { change }).await?;
    Ok(SsoView::of(&metadata, call.clock.now().wall))
}

async fn current(call: &Call<Ports>) -> Result<Arc<Sso>, OpError> {
    let metadata = latest(call).await?;
    metadata.require_sso().cloned().map_err(OpError::failed_precondition)
}

async fn client(call: &Call<Ports>) -> Result<SsoClient, OpError> {
    let settings = current(call).await?.settings.clone();
    let secret = settings.client_secret.map(|sealed| call.context.vault.open(SSO_SECRET_PURPOSE, &sealed));
    let secret = secret.transpose().map_err(failure)?.map(|bytes| String::from_utf8_lossy(&bytes).into_owned());
    Ok(SsoClient { provider: settings.provider, secret })
}
