//! Repeats what failed, with pauses on the injected clock.

use base::{Millis, Mono};

use crate::{Context, Failure, Result};

/// How often and for how long something is tried.
#[derive(Clone, Copy)]
pub(crate) struct Retry {
    first_pause: Millis,
    longest_pause: Millis,
    patience: Option<Millis>,
}

impl Retry {
    /// Equal pauses, without an end.
    pub const fn every(pause: Millis) -> Retry {
        Retry { first_pause: pause, longest_pause: pause, patience: None }
    }

    /// Each pause is twice as long as the one before, up to `longest_pause`.
    pub const fn doubling_to(self, longest_pause: Millis) -> Retry {
        Retry { longest_pause, ..self }
    }

    /// No further attempt follows a failure after `patience`.
    pub const fn for_at_most(self, patience: Millis) -> Retry {
        Retry { patience: Some(patience), ..self }
    }

    /// Repeats `attempt` while it fails in a way that `should_retry` accepts.
    pub async fn run<T, F: Future<Output = Result<T>>>(
        self,
        context: &Context,
        mut should_retry: impl FnMut(&Failure) -> bool,
        mut attempt: impl FnMut() -> F,
    ) -> Result<T> {
        let mut backoff = self.begin(context.now().mono);
        loop {
            let failure = match attempt().await {
                Err(failure) if should_retry(&failure) => failure,
                outcome => return outcome,
            };
            match backoff.next_pause(context.now().mono) {
                Some(pause) => context.sleep(pause).await,
                None => return Err(failure),
            }
        }
    }

    /// The pauses, for a loop that does more between its attempts than [`Retry::run`] can.
    pub fn begin(self, now: Mono) -> Backoff {
        Backoff { retry: self, began: now, pause: self.first_pause }
    }
}

/// The state of one series of attempts.
pub(crate) struct Backoff {
    retry: Retry,
    began: Mono,
    pause: Millis,
}

impl Backoff {
    /// `None` once the patience is used up.
    pub fn next_pause(&mut self, now: Mono) -> Option<Millis> {
        if self.retry.patience.is_some_and(|patience| now.since(self.began) >= patience) {
            return None;
        }
        let pause = self.pause;
        self.pause = Millis(pause.0 * 2).min(self.retry.longest_pause);
        Some(pause)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn pauses_double_up_to_their_limit_and_end_in_time() {
        let retry = Retry::every(Millis(100)).doubling_to(Millis(300)).for_at_most(Millis(900));
        let mut now = Mono(0);
        let mut backoff = retry.begin(now);
        let mut pauses = Vec::new();
        while let Some(pause) = backoff.next_pause(now) {
            pauses.push(pause.0);
            now = now.plus(pause);
        }
        assert_eq!(pauses, [100, 200, 300, 300]);
    }
}
