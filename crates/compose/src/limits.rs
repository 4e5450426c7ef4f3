//! The limits of a Compose project.

/// Files of a Compose project, with those of `include` and `extends`.
pub const COMPOSE_FILES_MAX: usize = 256;
/// Levels of `include`, and of `extends`.
pub const COMPOSE_NESTING_MAX: usize = 16;
/// Values in all those files, with aliases and `extends` expanded.
pub const COMPOSE_VALUES_MAX: usize = 1_000_000;
