//! The integration tests of `journal`, in one program, which is linked once.

mod behaviour;
mod crash;
mod damage;
mod format;
mod lost_files;
mod support;
mod verdicts;
