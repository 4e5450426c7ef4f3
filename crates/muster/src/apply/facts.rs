//! Answers the questions that the translation of a Compose file has about the cluster.

use std::cell::OnceCell;

use base::ErrorCode;
use compose::Translated;
use rpc::OpError;
use serde_json::json;

use super::Applier;
use crate::requests::{AppInspect, ImageInspect, ProjectInspect, Request, VolumeInspect, decode};

struct Facts<'a> {
    applier: &'a Applier,
    is_at_version_5: OnceCell<bool>,
    /// The first question that got no answer. Taking that for a no could take a volume from its app.
    failure: OnceCell<OpError>,
}

pub(super) fn translate(applier: &Applier, request: &compose::Request) -> Result<Translated, OpError> {
    let facts = Facts { applier, is_at_version_5: OnceCell::new(), failure: OnceCell::new() };
    let translated = compose::translate(request, &facts)?;
    facts.failure.into_inner().map_or(Ok(translated), Err)
}

impl Facts<'_> {
    /// The plan says more about a name that is malformed or outside the caller's roles.
    fn find<R: Request>(&self, request: &R) -> Option<R::Output> {
        if self.failure.get().is_some() {
            return None;
        }
        let answer = self.applier.call(R::OPERATION, &request.input()).and_then(|it| decode(R::spec(), &it));
        answer
            .inspect_err(|error| {
                if ![ErrorCode::NotFound, ErrorCode::PermissionDenied, ErrorCode::InvalidArgument].contains(&error.code)
                {
                    self.failure.get_or_init(|| error.clone());
                }
            })
            .ok()
    }
}

impl compose::Cluster for Facts<'_> {
    fn is_at_version_5(&self) -> bool {
        *self.is_at_version_5.get_or_init(|| {
            self.applier.call("cluster.version", &json!({})).map_or_else(
                |error| {
                    error.code != ErrorCode::PermissionDenied || self.applier.call("project.list", &json!({})).is_ok()
                },
                |it| it["active"].as_u64() >= Some(5),
            )
        })
    }

    fn image_volumes(&self, name: &str) -> Option<Vec<String>> {
        Some(self.find(&ImageInspect { name })?.volumes)
    }

    fn has_volume(&self, name: &str) -> bool {
        self.find(&VolumeInspect { name }).is_some()
    }

    fn app_volumes(&self, name: &str) -> Option<Vec<String>> {
        Some(self.find(&AppInspect { name })?.settings.volume)
    }

    fn apps_of(&self, name: &str) -> Vec<String> {
        self.is_at_version_5()
            .then(|| self.find(&ProjectInspect { name }))
            .flatten()
            .map(|project| project.apps)
            .unwrap_or_default()
    }
}
