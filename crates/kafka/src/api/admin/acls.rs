//! DescribeAcls, CreateAcls and DeleteAcls (keys 29 to 31; KIP-140, KIP-290).

use std::collections::BTreeMap;
use std::sync::Arc;

use auth::acl::{Acl, AclError, AclFilter, PatternFilter, WILDCARD, parse_host};
use auth::limits::ACL_CHANGES_MAX;
use base::limits::REQUEST_DEADLINE_DEFAULT;
use kafka_protocol::ResponseError;
use kafka_protocol::messages::create_acls_request::AclCreation;
use kafka_protocol::messages::create_acls_response::AclCreationResult;
use kafka_protocol::messages::delete_acls_request::DeleteAclsFilter;
use kafka_protocol::messages::delete_acls_response::{DeleteAclsFilterResult, DeleteAclsMatchingAcl};
use kafka_protocol::messages::describe_acls_response::{AclDescription, DescribeAclsResource};
use kafka_protocol::messages::{
    CreateAclsRequest, CreateAclsResponse, DeleteAclsRequest, DeleteAclsResponse, DescribeAclsRequest,
    DescribeAclsResponse,
};
use metadata::Command;

use super::{catch_up, code_and_message};
use crate::api::create_topics::{Failure, command_result};
use crate::api::invalid_request;
use crate::call::Call;
use crate::limits::TOPIC_READY_WAIT;

/// The only type of principal.
const USER: &str = "User:";
/// Codes that only filters have.
const ANY: i8 = 1;
const MATCH: i8 = 2;

/// To a client without a login, muster is a Kafka without an authorizer, during a trial as before it.
fn authorize(call: &Call) -> Result<(), Failure> {
    let authorized = call.caller.authorize_cluster();
    if call.caller.is_anonymous() {
        return Err((ResponseError::SecurityDisabled, "ACLs need a login: see `muster access enable`".to_owned()));
    }
    Ok(authorized?)
}

pub(crate) async fn describe(call: Arc<Call>, request: DescribeAclsRequest) -> DescribeAclsResponse {
    let (code, message) = code_and_message(authorize(&call));
    let response = DescribeAclsResponse::default().with_error_code(code).with_error_message(message);
    if code != 0 {
        return response;
    }
    // Without a majority, what this node knows will do.
    let _ = catch_up(&call, TOPIC_READY_WAIT).await;
    let asked = DeleteAclsFilter::default()
        .with_resource_type_filter(request.resource_type_filter)
        .with_resource_name_filter(request.resource_name_filter)
        .with_pattern_type_filter(request.pattern_type_filter)
        .with_principal_filter(request.principal_filter)
        .with_host_filter(request.host_filter)
        .with_operation(request.operation)
        .with_permission_type(request.permission_type);
    let mut resources: BTreeMap<_, Vec<AclDescription>> = BTreeMap::new();
    for acl in matching(&call, &asked).iter().map(encoded) {
        let entry = AclDescription::default().with_principal(acl.principal).with_host(acl.host);
        let entry = entry.with_operation(acl.operation).with_permission_type(acl.permission_type);
        resources.entry((acl.resource_type, acl.resource_name, acl.pattern_type)).or_default().push(entry);
    }
    let resources = resources.into_iter().map(|((resource_type, name, pattern_type), acls)| {
        let resource = DescribeAclsResource::default().with_resource_type(resource_type).with_resource_name(name);
        resource.with_pattern_type(pattern_type).with_acls(acls)
    });
    response.with_resources(resources.collect())
}

pub(crate) async fn create(call: Arc<Call>, request: CreateAclsRequest) -> CreateAclsResponse {
    let (authorized, mut results) = (authorize(&call), Vec::new());
    for creations in request.creations.chunks(ACL_CHANGES_MAX) {
        let check =
            |it| authorized.clone().and_then(|()| parse(it).map_err(|error| invalid_request(error.to_string())));
        let checked: Vec<Result<Acl, Failure>> = creations.iter().map(check).collect();
        let acls: Vec<Acl> = checked.iter().flatten().cloned().collect();
        let created = match acls.is_empty() {
            true => Ok(()),
            false => command_result(&call, Command::CreateAcls { acls }, REQUEST_DEADLINE_DEFAULT).await.map(drop),
        };
        results.extend(checked.into_iter().map(|checked| {
            let (code, message) = code_and_message(checked.and(created.clone()));
            AclCreationResult::default().with_error_code(code).with_error_message(message)
        }));
    }
    CreateAclsResponse::default().with_results(results)
}

pub(crate) async fn delete(call: Arc<Call>, request: DeleteAclsRequest) -> DeleteAclsResponse {
    let ready = match authorize(&call) {
        Ok(()) => catch_up(&call, REQUEST_DEADLINE_DEFAULT).await,
        refused => refused,
    };
    let mut results = Vec::new();
    for filter in &request.filters {
        let mut deleted = Vec::new();
        let done = async {
            ready.clone()?;
            // Each filter scans all ACLs.
            tokio::task::yield_now().await;
            for acls in matching(&call, filter).chunks(ACL_CHANGES_MAX) {
                command_result(&call, Command::DeleteAcls { acls: acls.to_vec() }, REQUEST_DEADLINE_DEFAULT).await?;
                deleted.extend(acls.iter().map(encoded));
            }
            Ok(())
        };
        let (code, message) = code_and_message(done.await);
        let result = DeleteAclsFilterResult::default().with_error_code(code).with_error_message(message);
        results.push(result.with_matching_acls(deleted));
    }
    DeleteAclsResponse::default().with_filter_results(results)
}

/// Why an ACL or a filter in a request is invalid.
#[derive(Debug, thiserror::Error)]
pub(crate) enum InvalidAcl {
    #[error("a principal is written {USER}NAME")]
    Principal,
    #[error(transparent)]
    Value(#[from] AclError),
}

pub(crate) fn parse(creation: &AclCreation) -> Result<Acl, InvalidAcl> {
    let acl = Acl {
        user: user(&creation.principal)?,
        resource_type: creation.resource_type.try_into()?,
        name: creation.resource_name.to_string(),
        pattern_type: creation.resource_pattern_type.try_into()?,
        operation: creation.operation.try_into()?,
        permission: creation.permission_type.try_into()?,
        host: parse_host(&creation.host)?,
    };
    acl.check()?;
    Ok(acl)
}

fn user(principal: &str) -> Result<String, InvalidAcl> {
    principal.strip_prefix(USER).map(str::to_owned).ok_or(InvalidAcl::Principal)
}

/// A filter with a value that no ACL can have matches none.
fn matching(call: &Call, asked: &DeleteAclsFilter) -> Vec<Acl> {
    let Ok(filter) = filter(asked) else { return Vec::new() };
    call.broker.metadata().acls.iter().filter(|acl| filter.matches(acl)).cloned().collect()
}

fn filter(asked: &DeleteAclsFilter) -> Result<AclFilter, InvalidAcl> {
    fn unless_any<T: TryFrom<i8>>(code: i8) -> Result<Option<T>, T::Error> {
        (code != ANY).then(|| code.try_into()).transpose()
    }
    Ok(AclFilter {
        user: asked.principal_filter.as_deref().map(user).transpose()?,
        resource_type: unless_any(asked.resource_type_filter)?,
        name: asked.resource_name_filter.as_deref().map(str::to_owned),
        pattern: match asked.pattern_type_filter {
            ANY => PatternFilter::Any,
            MATCH => PatternFilter::Match,
            code => PatternFilter::Only(code.try_into()?),
        },
        operation: unless_any(asked.operation)?,
        permission: unless_any(asked.permission_type)?,
        host: asked.host_filter.as_deref().map(parse_host).transpose()?,
    })
}

fn encoded(acl: &Acl) -> DeleteAclsMatchingAcl {
    DeleteAclsMatchingAcl::default()
        .with_error_message(None)
        .with_resource_type(acl.resource_type as i8)
        .with_resource_name(acl.name.clone().into())
        .with_pattern_type(acl.pattern_type as i8)
        .with_principal(format!("{USER}{}", acl.user).into())
        .with_host(acl.host.map_or(WILDCARD.into(), |host| host.to_string().into()))
        .with_operation(acl.operation as i8)
        .with_permission_type(acl.permission as i8)
}
