//! Creates and opens the cluster's certificate authority.

use std::sync::Arc;

use base::ErrorCode;
use engine::RequestError;
use metadata::{AuthorityChange, AuthorityRecord, Command, Metadata};
use ports::{AUTHORITY_KEY_PURPOSE, GetCertificate, Ports, ServedCertificate, Vault, failure};
use rpc::{Call, OpError};
use tls::{Authority, Fingerprint};

use crate::common::{command_again, latest};

/// An authority with its key.
///
/// # Errors
/// If this node cannot open the cluster's secrets.
pub fn open_authority(vault: &dyn Vault, record: &AuthorityRecord) -> Result<Authority, RequestError> {
    Ok(Authority { certificate: record.certificate.clone(), key: vault.open(AUTHORITY_KEY_PURPOSE, &record.key)? })
}

/// The fingerprint of the authority that signs the nodes' certificates, which is created if there is none.
pub(crate) async fn ensure_authority(call: &Call<Ports>) -> Result<Fingerprint, OpError> {
    Ok(Fingerprint::of(&with_authority(call).await?.authorities[0].certificate))
}

/// What Kafka clients have to trust, in PEM. `None` if this node presents a certificate from elsewhere.
pub(crate) async fn trusted_pem(call: &Call<Ports>) -> Result<Option<String>, OpError> {
    let report = call.context.hosts.call(call.context.core.me(), call.deadline, GetCertificate).await;
    match report.map_err(failure)?.certificate {
        Some(ServedCertificate { file: Some(_), .. }) => Ok(None),
        _ => Ok(Some(bundle(&*with_authority(call).await?))),
    }
}

/// The current state, which has at least one authority.
pub(crate) async fn with_authority(call: &Call<Ports>) -> Result<Arc<Metadata>, OpError> {
    let metadata = latest(call).await?;
    if !metadata.authorities.is_empty() {
        return Ok(metadata);
    }
    let change = AuthorityChange::Create(generate(call).await?);
    Ok(command_again(call, call.deadline, Command::ChangeAuthority { change }).await?.1)
}

pub(crate) async fn generate(call: &Call<Ports>) -> Result<AuthorityRecord, OpError> {
    let created = call.clock.now().wall;
    let Authority { certificate, key } = Authority::generate(created).map_err(internal)?;
    let key = call.context.vault.seal(AUTHORITY_KEY_PURPOSE, &key, call.deadline).await.map_err(failure)?;
    Ok(AuthorityRecord { certificate, key, created })
}

pub(crate) fn bundle(metadata: &Metadata) -> String {
    metadata.authorities.iter().map(|authority| tls::certificate_pem(&authority.certificate)).collect()
}

pub(crate) fn internal(error: tls::Error) -> OpError {
    OpError::new(ErrorCode::Internal, error.to_string())
}
