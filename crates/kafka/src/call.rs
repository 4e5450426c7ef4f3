//! What a handler works with: the listener's shared parts, on behalf of one caller.

use std::sync::Arc;

use base::Millis;
use base::limits::REQUEST_DEADLINE_DEFAULT;
use engine::{Request, Target};
use kafka_protocol::messages::ApiKey;

use crate::PendingReply;
use crate::access::{Caller, NotAdmitted};
use crate::client::ConnectionState;
use crate::listener::Shared;

/// One request. It exists only if its connection is admitted.
#[derive(derive_more::Deref)]
pub(crate) struct Call {
    #[deref]
    shared: Arc<Shared>,
    /// The version of the request, and of its response.
    pub(crate) version: i16,
    pub(crate) caller: Arc<Caller>,
}

impl Call {
    /// Requests that give access are judged by the leader's state. Otherwise a former admin could let themselves back
    /// in through a node that has missed their removal.
    pub(crate) async fn admit(
        shared: &Arc<Shared>,
        connection: &ConnectionState,
        api: ApiKey,
        version: i16,
    ) -> Result<Self, NotAdmitted> {
        let call = Call::new(shared, connection, api, version)?;
        let gives_access = matches!(api, ApiKey::CreateAcls | ApiKey::DeleteAcls | ApiKey::AlterUserScramCredentials);
        if !(gives_access && call.caller.rights.is_super_user()) {
            return Ok(call);
        }
        let barrier = shared.broker.request(Target::Here, REQUEST_DEADLINE_DEFAULT, Request::Barrier);
        barrier.await.map_err(|_| NotAdmitted::Unconfirmed)?;
        call.renewed(connection)
    }

    /// Looks up the rights that the connection has now.
    fn new(shared: &Arc<Shared>, connection: &ConnectionState, api: ApiKey, version: i16) -> Result<Self, NotAdmitted> {
        let rights = connection.login.admit(&shared.broker.metadata(), api, &shared.reporter)?;
        let caller = Caller::new(api, rights, &connection.login, shared.reporter.clone());
        Ok(Call { shared: shared.clone(), version, caller: Arc::new(caller) })
    }

    /// Like [`crate::Broker::request`], with the epoch of the caller's VM if it has one.
    pub(crate) fn request(&self, target: Target, deadline: Millis, request: Request) -> PendingReply {
        self.shared.broker.request(target, deadline, request.sent_by(self.caller.guest))
    }

    /// The same request with current rights, after it has waited.
    pub(crate) fn renewed(&self, connection: &ConnectionState) -> Result<Self, NotAdmitted> {
        Call::new(&self.shared, connection, self.caller.api, self.version)
    }
}
