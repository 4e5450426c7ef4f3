//! The demo's customer, who sends one order after another and never retries.

use std::net::SocketAddr;
use std::sync::mpsc::{Receiver, sync_channel};
use std::time::Duration;

use crate::client::{Timeouts, fetch};

const PAUSE: Duration = Duration::from_millis(200);
const ANSWER_WITHIN: Option<Duration> = Some(Duration::from_secs(15));
/// The customer waits while the demo is so many orders behind.
const UNREAD_MAX: usize = 10_000;

pub(super) struct Order {
    pub id: String,
    /// `None` if the request failed.
    pub confirmation: Option<String>,
}

/// Orders until the receiver is dropped.
pub(super) fn place(address: SocketAddr) -> std::io::Result<Receiver<Order>> {
    let (sender, orders) = sync_channel(UNREAD_MAX);
    let order = move |number: u64| {
        std::thread::sleep(PAUSE);
        // The topic may have orders of an earlier demo.
        let id = format!("{}-{number}", std::process::id());
        let page = fetch(
            &format!("http://{address}/cgi-bin/order?{id}"),
            None,
            Timeouts { response: ANSWER_WITHIN, body: ANSWER_WITHIN },
        );
        let confirmation = page
            .ok()
            .filter(|page| page.status.is_success() && page.text.contains(&id))
            .map(|page| rpc::human::one_line(page.text.trim()));
        sender.send(Order { id, confirmation })
    };
    std::thread::Builder::new().name("orders".into()).spawn(move || (1..).try_for_each(order))?;
    Ok(orders)
}
