//! The program of a job for records. It copies its input, and fails after that if a record is [`POISON`].

use compute::VmPhase;
use engine::RequestError;
use guest_protocol::{Action, Answer, Chunk};
use ports::GuestCommand;

use crate::background::outside::Shared;

pub const POISON: char = '!';

pub async fn answer(outside: Shared, GuestCommand { vm, action, .. }: GuestCommand) -> Result<Answer, RequestError> {
    match action {
        Action::Input { chunk, .. } => {
            let offset = chunk.end();
            outside.with(|outside| outside.inputs.insert(vm, chunk.bytes));
            Ok(Answer::Input { offset, closed: true })
        }
        Action::Output { .. } => {
            let runs = || outside.state().vms.get(&vm).is_some_and(|vm| vm.phase == VmPhase::Running);
            let hangs = outside.fault("programs that hang", 100);
            outside.pause(1, 200).await;
            while hangs && runs() {
                outside.pause(1, 3).await;
            }
            // A program that is told to stop exits with 0, and has written nothing.
            let input =
                if runs() { outside.with(|outside| outside.inputs.get(&vm).cloned()) } else { Some(Vec::new()) };
            let exit_code = input.as_ref().map(|input| input.contains(&(POISON as u8)).into());
            Ok(Answer::Output {
                stdout: Chunk { offset: 0, bytes: input.unwrap_or_default() },
                stderr: Chunk::default(),
                exit_code,
            })
        }
        _ => Ok(Answer::Done),
    }
}
