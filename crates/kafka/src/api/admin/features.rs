//! Feature levels (KIP-584), and UpdateFeatures (key 57). muster has one level of each, so none can be changed.

use base::ClusterVersion;
use kafka_protocol::ResponseError;
use kafka_protocol::messages::update_features_request::FeatureUpdateKey;
use kafka_protocol::messages::update_features_response::UpdatableFeatureResult;
use kafka_protocol::messages::{UpdateFeaturesRequest, UpdateFeaturesResponse};

use super::code_and_message;
use crate::api::create_topics::Failure;
use crate::call::Call;

/// The release of Kafka whose protocol this listener speaks. Consoles decide by it which requests they send.
pub(crate) const PROTOCOL_RELEASE: &str = "4.1-IV1";

/// From cluster version 3 on. All others are at level 0, which means off.
const FEATURES: [(&str, i16); 3] = [
    // Groups can use the consumer protocol (KIP-848).
    ("group.version", 1),
    // Kafka's number for `PROTOCOL_RELEASE`.
    ("metadata.version", 27),
    // Java's producers use the second protocol of transactions (KIP-890).
    ("transaction.version", 2),
];

pub(crate) fn features(active: ClusterVersion) -> impl Iterator<Item = (&'static str, i16)> {
    FEATURES.into_iter().chain((active >= ClusterVersion::V4).then_some(("share.version", 1)))
}

/// All updates succeed, or none.
pub(crate) fn update(call: &Call, request: &UpdateFeaturesRequest) -> UpdateFeaturesResponse {
    if let Err(denied) = call.caller.authorize_cluster() {
        return UpdateFeaturesResponse::default().with_error_code(denied.code());
    }
    let (code, message) = code_and_message(match call.broker.metadata().too_early(ClusterVersion::V3) {
        Some(reason) => Err((ResponseError::InvalidUpdateVersion, reason)),
        None => {
            request.feature_updates.iter().try_for_each(|update| check(update, call.broker.metadata().cluster_version))
        }
    });
    let updated = request.feature_updates.iter().filter(|_| code == 0);
    let results =
        updated.map(|it| UpdatableFeatureResult::default().with_feature(it.feature.clone()).with_error_message(None));
    let response = UpdateFeaturesResponse::default().with_error_code(code).with_error_message(message);
    response.with_results(results.collect())
}

fn check(update: &FeatureUpdateKey, active: ClusterVersion) -> Result<(), Failure> {
    let name = update.feature.as_str();
    let level = features(active).find(|(known, _)| *known == name).map_or(0, |(_, level)| level);
    if update.max_version_level == level {
        return Ok(());
    }
    Err((ResponseError::InvalidUpdateVersion, format!("muster supports only level {level} of {name}")))
}
