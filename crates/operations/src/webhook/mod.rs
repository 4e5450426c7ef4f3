//! Webhooks. They are for administrators: nodes send requests to whatever address a webhook names.

mod create;
mod delete;
mod list;

pub(crate) fn operations() -> [ops::Operation<crate::Ports>; 3] {
    [create::operation(), delete::operation(), list::operation()]
}
