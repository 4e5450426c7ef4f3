//! DescribeUserScramCredentials and AlterUserScramCredentials (keys 50 and 51; KIP-554): the passwords of muster's users.

use std::collections::BTreeMap;
use std::sync::Arc;

use auth::scram::{ScramCredential, ScramMechanism};
use base::limits::REQUEST_DEADLINE_DEFAULT;
use kafka_protocol::ResponseError;
use kafka_protocol::messages::alter_user_scram_credentials_request::ScramCredentialUpsertion;
use kafka_protocol::messages::alter_user_scram_credentials_response::AlterUserScramCredentialsResult;
use kafka_protocol::messages::describe_user_scram_credentials_response::{
    CredentialInfo, DescribeUserScramCredentialsResult,
};
use kafka_protocol::messages::{
    AlterUserScramCredentialsRequest, AlterUserScramCredentialsResponse, DescribeUserScramCredentialsRequest,
    DescribeUserScramCredentialsResponse,
};
use kafka_protocol::protocol::StrBytes;
use metadata::Command;

use super::{catch_up, code_and_message};
use crate::api::create_topics::{Failure, command_result};
use crate::api::distinct;
use crate::call::Call;
use crate::limits::TOPIC_READY_WAIT;

/// The code of a mechanism, and its new credential unless it is deleted.
type Alteration<'a> = (i8, Option<&'a ScramCredentialUpsertion>);

fn code_of(mechanism: ScramMechanism) -> i8 {
    match mechanism {
        ScramMechanism::Sha256 => 1,
        ScramMechanism::Sha512 => 2,
    }
}

/// A client without a login sees no users.
pub(crate) async fn describe(
    call: Arc<Call>,
    request: DescribeUserScramCredentialsRequest,
) -> DescribeUserScramCredentialsResponse {
    let (code, message) = code_and_message(call.caller.authorize_cluster().map_err(Failure::from));
    let response = DescribeUserScramCredentialsResponse::default().with_error_code(code).with_error_message(message);
    if code != 0 {
        return response;
    }
    let _ = catch_up(&call, TOPIC_READY_WAIT).await;
    let users = &call.broker.metadata().access.users;
    let find = |name: &str| users.get(name).filter(|user| !user.password.is_empty() && !call.caller.is_anonymous());
    let mut names: Vec<StrBytes> = distinct(request.users.into_iter().flatten().map(|user| user.name).collect());
    if names.is_empty() {
        names.extend(users.keys().filter(|name| find(name).is_some()).map(|name| StrBytes::from(name.clone())));
    }
    let info = |it: &ScramCredential| {
        CredentialInfo::default().with_mechanism(code_of(it.mechanism)).with_iterations(it.iterations.cast_signed())
    };
    let results = names.into_iter().map(|name| {
        let result = DescribeUserScramCredentialsResult::default().with_user(name.clone()).with_error_message(None);
        match find(&name) {
            Some(user) => result.with_credential_infos(user.password.credentials().iter().map(info).collect()),
            None => result
                .with_error_code(ResponseError::ResourceNotFound.code())
                .with_error_message(Some("no user of this name has a password".into())),
        }
    });
    response.with_results(results.collect())
}

/// All alterations of one user succeed, or none.
pub(crate) async fn alter(
    call: Arc<Call>,
    request: AlterUserScramCredentialsRequest,
) -> AlterUserScramCredentialsResponse {
    let mut users: BTreeMap<&StrBytes, Vec<Alteration>> = BTreeMap::new();
    request.deletions.iter().for_each(|it| users.entry(&it.name).or_default().push((it.mechanism, None)));
    request.upsertions.iter().for_each(|it| users.entry(&it.name).or_default().push((it.mechanism, Some(it))));
    let mut results = Vec::new();
    for (user, alterations) in users {
        let (code, message) = code_and_message(alter_user(&call, user, alterations).await);
        let result = AlterUserScramCredentialsResult::default().with_user(user.clone());
        results.push(result.with_error_code(code).with_error_message(message));
    }
    AlterUserScramCredentialsResponse::default().with_results(results)
}

async fn alter_user(call: &Call, user: &str, alterations: Vec<Alteration<'_>>) -> Result<(), Failure> {
    let for_admins = |denied| (ResponseError::from(denied), "log in as an admin to manage users".to_owned());
    call.caller.authorize_cluster().map_err(for_admins)?;
    let unacceptable = |reason| (ResponseError::UnacceptableCredential, reason);
    auth::check_name(user).map_err(|error| unacceptable(error.to_string()))?;
    let (mut set, mut remove) = (Vec::<ScramCredential>::new(), Vec::new());
    for (code, upsertion) in alterations {
        let mechanism = ScramMechanism::ALL.into_iter().find(|it| code_of(*it) == code);
        let mechanism =
            mechanism.ok_or((ResponseError::UnsupportedSaslMechanism, format!("there is no mechanism {code}")))?;
        if remove.contains(&mechanism) || set.iter().any(|it| it.mechanism == mechanism) {
            return Err((ResponseError::DuplicateResource, format!("the request alters {} twice", mechanism.name())));
        }
        let Some(ScramCredentialUpsertion { salted_password, salt, iterations, .. }) = upsertion else {
            remove.push(mechanism);
            continue;
        };
        let credential =
            ScramCredential::from_salted_password(mechanism, salted_password, salt, iterations.cast_unsigned());
        set.push(credential.map_err(|error| unacceptable(error.to_string()))?);
    }
    let command = Command::SetScramCredentials { user: user.to_owned(), set, remove };
    command_result(call, command, REQUEST_DEADLINE_DEFAULT).await.map(drop).map_err(|failure| match failure {
        (ResponseError::UnknownTopicOrPartition, message) => (ResponseError::ResourceNotFound, message),
        failure => failure,
    })
}
