//! What operators do: installing, backing up, finding faults, being told, applying files.

mod alerts;
mod apply;
mod backup;
mod bundle;
mod decoding;
mod doctor;
mod habits;
mod inside;
mod output;
mod packages;
mod prometheus;
mod usage;

/// Whether `make test WHAT=long` runs this.
fn long_form() -> bool {
    std::env::var_os("TEST_LONG").is_some()
}
