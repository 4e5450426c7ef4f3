//! ApiVersions (key 18; KIP-35, KIP-511): what this listener takes.

use kafka_protocol::ResponseError;
use kafka_protocol::messages::ApiVersionsRequest;
use kafka_protocol::messages::api_versions_response::{
    ApiVersion, ApiVersionsResponse, FinalizedFeatureKey, SupportedFeatureKey,
};

use crate::api::admin::features::features;
use crate::versions::{SUPPORTED, Supported};

/// Since when the answer has features.
const FEATURES_SINCE: i16 = 3;

fn supported((name, level): (&'static str, i16)) -> SupportedFeatureKey {
    SupportedFeatureKey::default().with_name(name.into()).with_min_version(level).with_max_version(level)
}

fn finalized((name, level): (&'static str, i16)) -> FinalizedFeatureKey {
    FinalizedFeatureKey::default().with_name(name.into()).with_min_version_level(level).with_max_version_level(level)
}

pub(crate) fn answer(version: i16, request: &ApiVersionsRequest, active: base::ClusterVersion) -> ApiVersionsResponse {
    let named = |text: &str| {
        let bytes = text.as_bytes();
        let edge = |byte: Option<&u8>| byte.is_some_and(u8::is_ascii_alphanumeric);
        edge(bytes.first())
            && edge(bytes.last())
            && bytes.iter().all(|b| b.is_ascii_alphanumeric() || b"-.".contains(b))
    };
    let valid = version < 3 || (named(&request.client_software_name) && named(&request.client_software_version));
    if !valid {
        return ApiVersionsResponse::default().with_error_code(ResponseError::InvalidRequest.code());
    }
    let api_keys = SUPPORTED.iter().map(describe).collect();
    let response = ApiVersionsResponse::default().with_api_keys(api_keys);
    if version >= FEATURES_SINCE && active >= base::ClusterVersion::V3 {
        response
            .with_supported_features(features(active).map(supported).collect())
            .with_finalized_features_epoch(0)
            .with_finalized_features(features(active).map(finalized).collect())
    } else {
        response
    }
}

/// The answer to a version that is not known. It names the versions that are.
pub(crate) fn unsupported(own: &Supported) -> ApiVersionsResponse {
    let error_code = ResponseError::UnsupportedVersion.code();
    ApiVersionsResponse::default().with_error_code(error_code).with_api_keys(vec![describe(own)])
}

fn describe(supported: &Supported) -> ApiVersion {
    ApiVersion::default()
        .with_api_key(supported.api as i16)
        .with_min_version(supported.advertised_min)
        .with_max_version(supported.max)
}
