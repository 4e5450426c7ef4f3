//! ListConfigResources (key 74; KIP-1142): what has settings of its own.

use kafka_protocol::ResponseError;
use kafka_protocol::messages::list_config_resources_response::ConfigResource;
use kafka_protocol::messages::{ListConfigResourcesRequest, ListConfigResourcesResponse};

use crate::api::describe_configs::{BROKER, BROKER_LOGGER, CLIENT_METRICS, GROUP, TOPIC};
use crate::api::distinct;
use crate::call::Call;

pub(crate) fn answer(call: &Call, request: &ListConfigResourcesRequest) -> ListConfigResourcesResponse {
    if let Err(denied) = call.caller.authorize_cluster() {
        return ListConfigResourcesResponse::default().with_error_code(denied.code());
    }
    let kinds = match call.version {
        0 => vec![CLIENT_METRICS],
        _ if request.resource_types.is_empty() => vec![TOPIC, BROKER, BROKER_LOGGER],
        _ => distinct(request.resource_types.clone()),
    };
    let (view, response) = (call.view(false), ListConfigResourcesResponse::default());
    let mut resources = Vec::new();
    for kind in kinds {
        let names: Vec<String> = match kind {
            TOPIC => view.metadata.topics.keys().cloned().collect(),
            BROKER | BROKER_LOGGER => view.brokers(|_| true).map(|broker| broker.id.to_string()).collect(),
            GROUP => view.metadata.group_settings.keys().cloned().collect(),
            CLIENT_METRICS => Vec::new(),
            _ => return response.with_error_code(ResponseError::UnsupportedVersion.code()),
        };
        for name in names {
            resources.push(ConfigResource::default().with_resource_type(kind).with_resource_name(name.into()));
        }
    }
    response.with_config_resources(resources)
}
