//! Commands and consoles of the guests on this host.

use engine::RequestError;
use futures::TryFutureExt;
use guest_protocol::Refusal;
use ports::{GuestCommand, ReadConsole, WriteConsole};

use crate::vms::host::VmHost;

pub(super) fn serve(host: &VmHost<'_>) {
    let vmm = host.vmm.clone();
    host.services.answer(move |GuestCommand { vm, id, action }| {
        let guest = vmm.guest(vm);
        async move { guest?.command(id, action).await }.map_err(refused)
    });
    let vmm = host.vmm.clone();
    host.services.answer(move |ReadConsole { vm, offset, wait_ms }| {
        let guest = vmm.guest(vm);
        async move { Ok(guest?.console.read(offset, wait_ms).await) }.map_err(refused)
    });
    let vmm = host.vmm.clone();
    host.services.answer(move |WriteConsole { vm, keys }| {
        let guest = vmm.guest(vm);
        async move { guest?.console.write(&keys).await }.map_err(refused)
    });
}

fn refused(Refusal { code, message }: Refusal) -> RequestError {
    RequestError { code, message, leader: None }
}
