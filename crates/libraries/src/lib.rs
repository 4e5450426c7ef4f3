//! Depends on every library of the workspace, so that each is compiled once, whichever Cargo command is used.
//!
//! Cargo gives a library the features that the selected packages ask for. `cargo test -p operations` would therefore
//! compile other variants of a hundred libraries than `cargo build -p muster`. Every crate has this one among its
//! dev-dependencies; `muster`, `sim` and `xtask` have it among their dependencies. All commands then select the same features.
//!
//! The crate has no code, and nothing links it. `cargo xtask tidy` checks that it is complete. Cargo's
//! `resolver.feature-unification` will replace it once that setting is stable.
