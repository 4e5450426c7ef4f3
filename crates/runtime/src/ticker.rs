//! The timer of a thread that must be on time.
//!
//! It ticks every [`PULSE`], on a grid that a late tick does not move. Waking is most of what an idle node costs, so a thread
//! with nothing to do leaves out every second tick, unless it has been late recently: then the machine is busy, and the
//! thread's guard is to notice soon when it is late again. A relaxed thread does without that: with many nodes on a host, the added
//! ticks would make more threads late.

use std::pin::Pin;
use std::time::Duration;

use tokio::time::{Instant, Sleep, sleep_until};

use crate::punctual::{PULSE, Pulse};

/// So long after a thread was late it leaves out no tick.
const WARY_FOR: Duration = Duration::from_secs(2);
/// A relaxed thread whose ticks have no work leaves out so many after each.
const RELAXED_LEFT_OUT: u32 = 7;

/// See the module. For each tick: [`due`](Self::due) or [`is_due`](Self::is_due), [`begin`](Self::begin), the work,
/// [`done`](Self::done).
#[derive(Debug)]
pub struct Ticker {
    pulse: Pulse,
    /// The next moment on the grid. The timer is set to it, or to the one after.
    next: Instant,
    timer: Pin<Box<Sleep>>,
    wary_until: Instant,
}

impl Ticker {
    /// The first tick is due at once. To be called within the runtime whose timer it uses.
    #[must_use]
    pub fn new(pulse: Pulse) -> Ticker {
        let now = Instant::now();
        Ticker { pulse, next: now, timer: Box::pin(sleep_until(now)), wary_until: now }
    }

    /// Waits until a tick is due; safe to cancel.
    pub async fn due(&mut self) {
        self.timer.as_mut().await;
    }

    /// For a loop that never waits, and so never lets the timer fire.
    #[must_use]
    pub fn is_due(&self) -> bool {
        Instant::now() >= self.timer.deadline()
    }

    /// The tick's work begins: it stands for all ticks that were due by now.
    pub fn begin(&mut self) {
        let now = Instant::now();
        let past = now.saturating_duration_since(self.next).as_nanos() % PULSE.as_nanos();
        self.next = now.max(self.next) + PULSE - Duration::from_nanos(past as u64);
    }

    /// The tick's work is done, and the pulse beats; `idle`: the next one would find none.
    pub fn done(&mut self, idle: bool) {
        self.leave_out(u32::from(idle));
    }

    /// The same for a thread whose ticks never have work.
    pub(crate) fn done_without_work(&mut self) {
        self.leave_out(if self.pulse.is_relaxed() { RELAXED_LEFT_OUT } else { 1 });
    }

    fn leave_out(&mut self, ticks: u32) {
        let now = Instant::now();
        if self.pulse.is_late() && !self.pulse.is_relaxed() {
            self.wary_until = now + WARY_FOR;
        }
        let left_out = if now >= self.wary_until { ticks * PULSE } else { Duration::ZERO };
        self.pulse.beat(PULSE + left_out);
        self.timer.as_mut().reset(self.next + left_out);
    }

    /// There is work again: the tick that was left out takes place, if its moment is still to come.
    pub fn resume(&mut self) {
        if self.timer.deadline() > self.next && Instant::now() < self.next {
            self.timer.as_mut().reset(self.next);
        }
    }
}

#[cfg(test)]
mod tests {
    use tokio::time::advance;

    use super::*;

    /// A pulse that is on time whatever the machine does, or late.
    fn pulse(ticker: &Ticker, late: bool) {
        match late {
            true => ticker.pulse.expire(),
            false => ticker.pulse.beat(Duration::from_secs(3_600)),
        }
    }

    /// Waits for a tick and does it; milliseconds from `began` to then.
    async fn tick(ticker: &mut Ticker, began: Instant, idle: bool, late: bool) -> u128 {
        ticker.due().await;
        assert!(ticker.is_due());
        ticker.begin();
        pulse(ticker, late);
        ticker.done(idle);
        assert!(!ticker.is_due());
        began.elapsed().as_millis()
    }

    #[tokio::test(start_paused = true)]
    async fn an_idle_thread_leaves_out_every_second_tick_until_there_is_work() {
        let (mut ticker, began) = (Ticker::new(Pulse::default()), Instant::now());
        let mut times = Vec::new();
        for idle in [false, false, true, true] {
            times.push(tick(&mut ticker, began, idle, false).await);
        }
        assert_eq!(times, [0, 25, 50, 100]);
        advance(Duration::from_millis(10)).await;
        ticker.resume();
        assert_eq!(tick(&mut ticker, began, true, false).await, 125);
        advance(Duration::from_millis(40)).await;
        ticker.resume();
        assert_eq!(tick(&mut ticker, began, true, false).await, 175, "no tick comes off the grid");
    }

    #[tokio::test(start_paused = true)]
    async fn a_late_tick_does_not_move_the_grid_and_none_is_left_out_for_a_while() {
        let (mut ticker, began) = (Ticker::new(Pulse::default()), Instant::now());
        advance(Duration::from_millis(110)).await;
        let mut times = vec![tick(&mut ticker, began, true, true).await];
        for _ in 0..83 {
            times.push(tick(&mut ticker, began, true, false).await);
        }
        assert_eq!(times[..3], [110, 125, 150]);
        assert_eq!(times[80..], [2_100, 2_125, 2_175, 2_225]);
    }

    #[tokio::test(start_paused = true)]
    async fn a_relaxed_thread_without_work_ticks_rarely_even_if_it_is_late() {
        let (mut ticker, began) = (Ticker::new(Pulse::default()), Instant::now());
        ticker.pulse.set_relaxed(true);
        let mut times = Vec::new();
        for late in [false, false, true, false] {
            ticker.due().await;
            ticker.begin();
            pulse(&ticker, late);
            ticker.done_without_work();
            times.push(began.elapsed().as_millis());
        }
        assert_eq!(times, [0, 200, 400, 600]);
    }
}
