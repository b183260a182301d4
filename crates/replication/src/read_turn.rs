//! Waits for a cold read's turn on its disk. No thread is occupied meanwhile, and the wait never counts as a hang.

use storage::ReadTicket;

/// Returns the ticket, if there is one, when its read may begin. Keep it until the read has ended.
pub async fn read_turn(ticket: Option<ReadTicket>) -> Option<ReadTicket> {
    let ticket = ticket?;
    while let Some(wait) = ticket.retry_in() {
        let _ = tokio::time::timeout(wait, std::future::poll_fn(|cx| ticket.poll_granted(cx))).await;
    }
    Some(ticket)
}
