//! DescribeCluster (key 60; KIP-700): the cluster's id, its controller and its brokers.

use auth::acl::{CLUSTER_NAME, ResourceType};
use kafka_protocol::ResponseError;
use kafka_protocol::messages::describe_cluster_response::DescribeClusterBroker;
use kafka_protocol::messages::{BrokerId, DescribeClusterRequest, DescribeClusterResponse};

use super::metadata::controller;
use crate::call::Call;

/// Kinds of listeners (KIP-919).
const BROKERS: i8 = 1;
const CONTROLLERS: i8 = 2;

pub(crate) fn answer(call: &Call, request: &DescribeClusterRequest) -> DescribeClusterResponse {
    let response = DescribeClusterResponse::default();
    if request.endpoint_type != BROKERS {
        let error = match request.endpoint_type {
            CONTROLLERS => ResponseError::MismatchedEndpointType,
            _ => ResponseError::UnsupportedEndpointType,
        };
        let message = "muster's nodes are brokers: use bootstrap.servers".into();
        return response.with_error_code(error.code()).with_error_message(Some(message));
    }
    let view = call.view(false);
    let brokers = view.metadata.nodes.keys().filter_map(|&node| {
        let is_fenced = !call.broker.is_up(node);
        let broker = view.broker(node).filter(|_| !is_fenced || request.include_fenced_brokers)?;
        let described = DescribeClusterBroker::default().with_broker_id(BrokerId(broker.id)).with_is_fenced(is_fenced);
        Some(described.with_host(broker.host).with_port(broker.port).with_rack(broker.rack))
    });
    let mut response = response
        .with_cluster_id(view.metadata.cluster.to_string().into())
        .with_controller_id(controller(call))
        .with_brokers(brokers.collect());
    if request.include_cluster_authorized_operations {
        response.cluster_authorized_operations = call.caller.operations(ResourceType::Cluster, CLUSTER_NAME);
    }
    response
}
