//! The limits that this crate enforces. Those that several crates share are in [`base::limits`].

/// Restarts of a VM that ends within a minute each time. After that it is `Failed`.
pub const VM_RESTARTS_MAX: u32 = 10;
