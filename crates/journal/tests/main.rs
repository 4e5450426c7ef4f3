//! The integration tests of `journal`, in one program, which is linked once.

mod amendments;
mod behaviour;
mod crash;
mod damage;
mod format;
mod lost_files;
mod many_groups;
mod support;
mod verdicts;
