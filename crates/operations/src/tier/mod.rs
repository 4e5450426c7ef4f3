//! The store of tiered topics. Only administrators change it, because nodes send records and keys to it.

mod configure;
pub(crate) mod declared;
mod remove;
mod status;

pub(crate) fn operations() -> [rpc::Operation<ports::Ports>; 3] {
    [configure::operation(), remove::operation(), status::operation()]
}
