//! Fences guests: only the latest start of a VM may act.

use base::simulation::{Plant, planted};
use base::{ErrorCode, StartId};
use compute::VmRecord;

use crate::apply::{Applied, Context, Refusal, invalid, refuse};
use crate::{Command, Metadata};

impl Metadata {
    /// The VM whose current guest is `start`.
    ///
    /// # Errors
    /// The VM has left that node, was started again, or is gone.
    pub fn vm_of_guest(&self, start: StartId) -> Result<&VmRecord, Refusal> {
        match self.vms.get(&start.vm) {
            Some(vm) if vm.start_id() == start && vm.assignment.is_some() => Ok(vm),
            _ => {
                let StartId { vm, epoch, incarnation } = start;
                let message =
                    format!("the guest of VM {vm} with epoch {epoch} and incarnation {incarnation} was replaced");
                refuse(ErrorCode::Unauthenticated, message)
            }
        }
    }

    pub(crate) fn apply_fenced(&mut self, context: Context, guest: StartId, command: &Command) -> Applied {
        if matches!(command, Command::Fenced { .. }) {
            return Err(invalid("a fenced command holds another one"));
        }
        if !planted(Plant::StaleGuestCommandApplied) {
            self.vm_of_guest(guest)?;
        }
        self.dispatch(context, command)
    }
}
