//! Says which commands remove data that must not stay in the files of the log.

use crate::{AccessChange, BackupChange, BeamChange, Command, CommandResult, WebhookChange};

impl Command {
    /// Whether this command, with this result, may have removed a key, a secret or other credentials.
    #[must_use]
    pub fn erases(&self, result: &CommandResult) -> bool {
        match result {
            CommandResult::Refused { .. } => false,
            CommandResult::KeysDeleted { count, .. } => *count > 0,
            _ => matches!(
                self.body(),
                Command::EraseDeletedValues { .. }
                    | Command::ForgetPreviousVmSpec { .. }
                    | Command::ChangeSecrets { .. }
                    | Command::ChangeAuthority { .. }
                    | Command::ChangeSso { .. }
                    | Command::SetScramCredentials { .. }
                    | Command::ChangeAccess {
                        change: AccessChange::ChangeUser { .. } | AccessChange::DeleteUser { .. },
                        ..
                    }
                    | Command::ChangeWebhook { change: WebhookChange::Delete, .. }
                    | Command::ChangeBeam { change: BeamChange::Detach, .. }
                    | Command::ChangeBackups { change: BackupChange::Schedule(_) }
            ),
        }
    }
}
