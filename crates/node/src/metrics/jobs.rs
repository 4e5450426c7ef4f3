//! The runs of jobs. All nodes report the same.

use compute::VmSpec;
use compute::job::{JobRecord, JobSpec};
use runtime::{Exposition, Kind};

pub(super) fn write(out: &mut Exposition, jobs: &[&JobRecord]) {
    // Prometheus itself sets the label `job`.
    let mut family = |name, kind, help, value: fn(&JobRecord) -> f64| {
        out.family(name, kind, help).samples_by("job_name", jobs.iter().map(|job| (&job.name, value(job))));
    };
    family("muster_job_runs_waiting", Kind::Gauge, "Runs of a job that have not started.", |job| {
        (job.open.len() - job.started_runs().count()) as f64
    });
    family("muster_job_runs_running", Kind::Gauge, "Runs that have started and not ended.", |job| {
        job.started_runs().count() as f64
    });
    family("muster_job_runs_succeeded_total", Kind::Counter, "Runs that have succeeded.", |job| job.succeeded as f64);
    family("muster_job_runs_failed_total", Kind::Counter, "Runs that have failed after all retries.", |job| {
        job.failed as f64
    });
    let help = "When a run last succeeded, in seconds since 1970; 0 if none has.";
    family("muster_job_success_timestamp_seconds", Kind::Gauge, help, |job| {
        job.last_success.map_or(0.0, |at| at.0 as f64 / 1e3)
    });
}

/// Writes every family once, for the reference.
pub(super) fn write_example(out: &mut Exposition) {
    let vm = VmSpec { cpus: 1, memory_mib: 0, image: String::new(), node: None, options: None };
    write(out, &[&JobRecord::new("example", JobSpec::new(vm), base::Wall(0))]);
}
