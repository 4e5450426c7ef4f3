//! Deleting takes two steps. A soft delete hides versions, and their ids still resolve; a permanent one removes them.

use metadata::schemas::Change;
use serde_json::{Value, json};

use super::{Call, Plan, version_number};
use crate::{Code, Error};

impl Call<'_> {
    pub(super) fn delete_subject(&self, name: &str) -> Result<Plan, Error> {
        let (subject, permanent) = (self.subject(name, true)?, self.request.flag("permanent"));
        let codes = [Code::SubjectSoftDeleted, Code::SubjectNotSoftDeleted];
        check_step(&format!("Subject '{name}'"), subject.listed(false).next().is_none(), permanent, codes)?;
        let versions: Vec<_> = subject.listed(permanent).map(|(number, _)| number).collect();
        self.delete(name, json!(versions), versions, permanent)
    }

    pub(super) fn delete_version(&self, name: &str, version: &str) -> Result<Plan, Error> {
        let (number, permanent) = (version_number(version)?, self.request.flag("permanent"));
        let (number, version) = self.version(name, number, permanent || number.is_some())?;
        let codes = [Code::VersionSoftDeleted, Code::VersionNotSoftDeleted];
        check_step(&format!("Subject '{name}' Version {number}"), version.deleted, permanent, codes)?;
        self.delete(name, json!(number), vec![number], permanent)
    }

    fn delete(&self, subject: &str, answer: Value, versions: Vec<u32>, permanent: bool) -> Result<Plan, Error> {
        self.ensure_writable(Some(subject))?;
        // A soft-deleted schema is still served by its id, so it needs its references until it is removed.
        let blocking = self.referrers(subject, &versions).find(|(name, number, version)| {
            (permanent || !version.deleted) && !(*name == subject && versions.binary_search(number).is_ok())
        });
        if let Some((name, number, _)) = blocking {
            let name = if self.sees(name) { name } else { "another subject" };
            let message =
                format!("One or more references exist to the schema, such as from version {number} of '{name}'");
            return Err(Code::Referenced.because(message));
        }
        Ok(Plan { change: Some(Change::Delete { subject: subject.into(), versions, permanent }), answer })
    }
}

fn check_step(what: &str, soft_deleted: bool, permanent: bool, [repeated, skipped]: [Code; 2]) -> Result<(), Error> {
    match (soft_deleted, permanent) {
        (true, false) => Err(repeated.because(format!("{what} was soft deleted. Set permanent=true to remove it"))),
        (false, true) => Err(skipped.because(format!("{what} must be soft deleted before it is deleted permanently"))),
        _ => Ok(()),
    }
}
