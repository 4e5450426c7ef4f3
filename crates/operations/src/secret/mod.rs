//! Secrets for VMs and webhooks. No operation returns a value.

pub(crate) mod declared;
mod delete;
mod list;
mod put;
mod rotate_key;

use rpc::{OpError, Operation};

use crate::Ports;

const NAME_BYTES_MAX: usize = 128;

pub(crate) fn operations() -> [Operation<Ports>; 4] {
    [delete::operation(), list::operation(), put::operation(), rotate_key::operation()]
}

/// The name becomes that of a file. An error does not quote it: it may be a value in the wrong place.
pub(crate) fn check_name(field: &str, name: &str) -> Result<(), OpError> {
    let inside = |c: char| c.is_ascii_alphanumeric() || "._-".contains(c);
    if name.len() <= NAME_BYTES_MAX && name.starts_with(|c: char| c.is_ascii_alphanumeric()) && name.chars().all(inside)
    {
        return Ok(());
    }
    let rule = format!(
        "must be a name of up to {NAME_BYTES_MAX} letters, digits and `._-` that begins with a letter or digit"
    );
    Err(OpError::field(field, rule))
}
