//! Certificates, and logging in from another host.
