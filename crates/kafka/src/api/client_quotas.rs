//! DescribeClientQuotas and AlterClientQuotas (keys 48 and 49; KIP-546).

use std::collections::BTreeMap;
use std::sync::Arc;

use base::limits::REQUEST_DEADLINE_DEFAULT;
use kafka_protocol::ResponseError;
use kafka_protocol::messages::{
    AlterClientQuotasRequest, AlterClientQuotasResponse, DescribeClientQuotasRequest, DescribeClientQuotasResponse,
    alter_client_quotas_request as asked, alter_client_quotas_response as altered,
    describe_client_quotas_response as described,
};
use metadata::{Command, QuotaEntity, QuotaKind, QuotaName, Quotas};

use super::admin::catch_up;
use super::create_topics::{Failure, command_result};
use super::{code_and_message, invalid_request};
use crate::call::Call;
use crate::limits::TOPIC_READY_WAIT;

const USER: &str = "user";
const CLIENT_ID: &str = "client-id";
const IP: &str = "ip";

/// Kafka's name of each quota, and how much one of its units is.
const KEYS: [(&str, QuotaKind, f64); 3] = [
    ("producer_byte_rate", QuotaKind::ProducedBytes, 1.0),
    ("consumer_byte_rate", QuotaKind::FetchedBytes, 1.0),
    ("request_percentage", QuotaKind::RequestNanos, 1e7),
];

/// By type of entity: the name that it must have, or `None` for any.
type Filter<'a> = BTreeMap<&'a str, Option<QuotaName>>;

pub(crate) async fn describe(call: Arc<Call>, request: DescribeClientQuotasRequest) -> DescribeClientQuotasResponse {
    // A change may just have been made through another node. Without a majority, what this one knows will do.
    let _ = catch_up(&call, TOPIC_READY_WAIT).await;
    let response = DescribeClientQuotasResponse::default();
    match call.caller.authorize_cluster().map_err(Failure::from).and_then(|()| filter(&request)) {
        Ok(filter) => {
            let metadata = call.broker.metadata();
            let found = metadata.quotas.iter().filter(|(entity, _)| matches(&filter, request.strict, entity));
            response.with_error_message(None).with_entries(Some(found.map(entry).collect()))
        }
        Err((error, message)) => {
            response.with_error_code(error.code()).with_error_message(Some(message.into())).with_entries(None)
        }
    }
}

fn filter(request: &DescribeClientQuotasRequest) -> Result<Filter<'_>, Failure> {
    let mut filter = Filter::new();
    for component in &request.components {
        let kind = component.entity_type.as_str();
        if ![USER, CLIENT_ID, IP].contains(&kind) {
            return Err((ResponseError::UnsupportedVersion, "the entity types are user, client-id and ip".to_owned()));
        }
        let name = match (component.match_type, &component._match) {
            (0, Some(name)) => Some(QuotaName::Named(name.to_string())),
            (1, None) => Some(QuotaName::Default),
            (2, None) => None,
            _ => return Err(invalid_request("match type 0 needs a name; 1 (the default) and 2 (any) take none")),
        };
        if filter.insert(kind, name).is_some() {
            return Err(invalid_request(format!("the filter names the entity type {kind} twice")));
        }
    }
    Ok(filter)
}

fn parts(entity: &QuotaEntity) -> [(&'static str, &QuotaName); 3] {
    [(USER, &entity.user), (CLIENT_ID, &entity.client_id), (IP, &QuotaName::Absent)]
}

fn matches(filter: &Filter<'_>, strict: bool, entity: &QuotaEntity) -> bool {
    parts(entity).into_iter().all(|(kind, name)| match filter.get(kind) {
        Some(Some(wanted)) => name == wanted,
        Some(None) => *name != QuotaName::Absent,
        None => !strict || *name == QuotaName::Absent,
    })
}

fn entry((entity, quotas): (&QuotaEntity, &Quotas)) -> described::EntryData {
    let names = parts(entity).into_iter().filter_map(|(kind, name)| {
        let name = match name {
            QuotaName::Named(name) => Some(name.clone().into()),
            QuotaName::Default => None,
            QuotaName::Absent => return None,
        };
        Some(described::EntityData::default().with_entity_type(kind.into()).with_entity_name(name))
    });
    let values = KEYS.into_iter().filter_map(|(key, kind, unit)| {
        Some(described::ValueData::default().with_key(key.into()).with_value(*quotas.get(&kind)? as f64 / unit))
    });
    described::EntryData::default().with_entity(names.collect()).with_values(values.collect())
}

pub(crate) async fn alter(call: Arc<Call>, request: AlterClientQuotasRequest) -> AlterClientQuotasResponse {
    let mut entries = Vec::new();
    for entry in request.entries {
        let outcome = match call.caller.authorize_cluster().map_err(Failure::from).and_then(|()| command(&entry)) {
            Ok(_) if request.validate_only => Ok(()),
            Ok(command) => command_result(&call, command, REQUEST_DEADLINE_DEFAULT).await.map(drop),
            Err(failure) => Err(failure),
        };
        let (code, message) = code_and_message(outcome);
        let names = entry.entity.into_iter().map(|part| {
            altered::EntityData::default().with_entity_type(part.entity_type).with_entity_name(part.entity_name)
        });
        let result = altered::EntryData::default().with_entity(names.collect());
        entries.push(result.with_error_code(code).with_error_message(message));
    }
    AlterClientQuotasResponse::default().with_entries(entries)
}

fn command(entry: &asked::EntryData) -> Result<Command, Failure> {
    let mut entity = QuotaEntity { user: QuotaName::Absent, client_id: QuotaName::Absent };
    for part in &entry.entity {
        let place = match part.entity_type.as_str() {
            USER => &mut entity.user,
            CLIENT_ID => &mut entity.client_id,
            _ => return Err(invalid_request("muster has quotas for the entity types user and client-id")),
        };
        let name = part.entity_name.as_ref().map_or(QuotaName::Default, |name| QuotaName::Named(name.to_string()));
        if std::mem::replace(place, name) != QuotaName::Absent {
            return Err(invalid_request(format!("the entity names its {} twice", part.entity_type)));
        }
    }
    entity.check().map_err(|refusal| invalid_request(refusal.message))?;
    let mut changes = BTreeMap::new();
    for op in &entry.ops {
        let known = KEYS.into_iter().find(|(key, ..)| *key == op.key.as_str());
        let unknown = || invalid_request(format!("muster has the quotas {}", KEYS.map(|(key, ..)| key).join(", ")));
        let (key, kind, unit) = known.ok_or_else(unknown)?;
        let whole = kind == QuotaKind::RequestNanos || op.value.fract() == 0.0;
        if !(op.remove || op.value.is_finite() && op.value > 0.0 && whole) {
            return Err(invalid_request(format!("{key} must be greater than 0, and bytes are whole numbers")));
        }
        let rate = ((op.value * unit).round() as u64).max(1);
        if changes.insert(kind, (!op.remove).then_some(rate)).is_some() {
            return Err(invalid_request(format!("{key} is changed twice")));
        }
    }
    Ok(Command::SetQuotas { entity, changes: changes.into_iter().collect() })
}
