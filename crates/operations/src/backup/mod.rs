//! Backups. The node that reaches the store does the work; these operations choose it and pass on what it reports.

mod create;
mod delete;
mod list;
mod progress;
mod restore;
mod schedule;
mod status;
mod store;
mod unschedule;
mod verify;

pub(crate) fn operations() -> Vec<rpc::Operation<ports::Ports>> {
    vec![
        create::operation(),
        delete::operation(),
        list::operation(),
        restore::operation(),
        schedule::operation(),
        status::operation(),
        unschedule::operation(),
        verify::operation(),
    ]
}
