//! Roles: a subject goes by its name, and a schema by the subjects that have it.

use auth::Role;

use super::Call;
use crate::{Code, Error};

impl Call<'_> {
    /// What the path alone decides. Lists are filtered, and ids and references are checked, where they are read.
    pub(super) fn authorize(&self, path: &[&str]) -> Result<(), Error> {
        let role = if self.request.changes() { Role::Operator } else { Role::Viewer };
        match path {
            ["subjects" | "config" | "mode", subject, ..] | ["compatibility", "subjects", subject, ..] => {
                self.require(role, subject)
            }
            _ if role == Role::Viewer && self.request.caller.may_somewhere(role) => Ok(()),
            _ => self.require(role, ""),
        }
    }

    pub(super) fn require(&self, role: Role, subject: &str) -> Result<(), Error> {
        self.request.caller.require(role, subject).map_err(|reason| Code::Forbidden.because(reason.to_string()))
    }

    pub(super) fn sees(&self, subject: &str) -> bool {
        self.request.caller.sees(subject)
    }

    /// Soft-deleted versions count: records with their ids are still read.
    pub(super) fn require_schema(&self, id: u32) -> Result<(), Error> {
        if self.sees("") || self.store.versions().any(|(subject, _, version)| version.id == id && self.sees(subject)) {
            return Ok(());
        }
        Err(Code::Forbidden.because(format!("Schema {id} is in no subject that {} may read", self.request.caller.name)))
    }
}
