//! The checks of a job's name and settings against the other tables.

use base::ErrorCode;
use compute::job::{JobRecord, JobSpec};
use compute::limits::{JOB_NAME_BYTES_MAX, JOBS_MAX};

use crate::apply::{Refusal, invalid, refuse};
use crate::circles::leads_back;
use crate::vms::valid_spec;
use crate::{Metadata, valid_vm_name};

pub(super) fn check_not_deleting(job: &JobRecord) -> Result<(), Refusal> {
    if job.deleting {
        let message = format!("job {0} is being deleted; `muster job wait {0} --gone` waits for that", job.name);
        return refuse(ErrorCode::FailedPrecondition, message);
    }
    Ok(())
}

impl Metadata {
    pub(super) fn check_job(&self, name: &str, version: Option<u64>, spec: &JobSpec) -> Result<(), Refusal> {
        if name.len() > JOB_NAME_BYTES_MAX || valid_vm_name(name).is_err() {
            return Err(invalid(format!(
                "the name of a job has 1 to {JOB_NAME_BYTES_MAX} lower-case letters, digits and inner \"-\""
            )));
        }
        if self.vm_names.contains_key(name) || self.apps.contains_key(name) {
            return refuse(
                ErrorCode::AlreadyExists,
                format!("a VM or an app is called {name}, and jobs share their names"),
            );
        }
        let job = self.jobs.get(name);
        job.map_or(Ok(()), check_not_deleting)?;
        let input = |spec: &JobSpec| spec.each.as_ref().map(|each| each.topic.clone());
        match job {
            Some(_) if version.is_none() => {
                return refuse(
                    ErrorCode::AlreadyExists,
                    format!("job {name} exists already; `muster job update` changes it"),
                );
            }
            _ if job.map(|job| job.version) != version => {
                return refuse(ErrorCode::FailedPrecondition, format!("job {name} was changed meanwhile; try again"));
            }
            Some(job) if input(&job.spec) != input(spec) => {
                return Err(invalid(format!("`each` of job {name} cannot be changed: create another job")));
            }
            None if self.jobs.len() >= JOBS_MAX => {
                return refuse(ErrorCode::FailedPrecondition, format!("the cluster has {JOBS_MAX} jobs, its maximum"));
            }
            _ => {}
        }
        let closes_circle = |other: &&String| {
            leads_back(name, std::slice::from_ref(other), |next| Some(&self.jobs.get(next)?.spec.after))
        };
        if let Some(other) = spec.after.iter().find(closes_circle) {
            return Err(invalid(format!("job {name} would wait for itself, by way of {other}")));
        }
        valid_spec(&spec.vm).map_err(invalid)?;
        // A volume that a VM has now may be free by the time of a run, which waits for it otherwise.
        let mut vm = spec.vm.clone();
        vm.options.get_or_insert_default().disks.volumes.clear();
        self.check_references(name, &vm)
    }

    pub(crate) fn check_no_job(&self, name: &str) -> Result<(), Refusal> {
        if self.jobs.contains_key(name) {
            return refuse(
                ErrorCode::AlreadyExists,
                format!("a job is called {name}, and jobs share their names with VMs and apps"),
            );
        }
        Ok(())
    }
}
