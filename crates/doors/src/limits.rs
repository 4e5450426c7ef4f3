//! Limits of HTTP requests, besides those in `base::limits`.

/// Size of the body of an API request whose caller has not logged in.
pub const API_ANONYMOUS_BODY_BYTES_MAX: usize = 16 << 10;
/// Memory for larger bodies while they arrive at one listener; further ones wait.
pub const API_BODIES_BYTES_MAX: usize = 128 << 20;
/// JSON values in the body of an API request.
pub const API_JSON_VALUES_MAX: usize = 100_000;
