//! Logins, TLS, permissions and secrets.

mod audit;
mod kafka;
mod roles;
mod secrets;
mod sso;
mod tls;
