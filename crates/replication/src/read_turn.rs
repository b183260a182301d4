//! Waits for a cold read's turn on its disk. No thread is occupied meanwhile, and the wait never counts as a hang.

use storage::ReadTicket;

/// Returns the ticket, if there is one, when its read may begin. Keep it until the read has ended.
pub async fn read_turn(ticket: Option<ReadTicket>) -> Option<ReadTicket> {
    while let Some(wait) = ticket.as_ref().and_then(ReadTicket::retry_in) {
        tokio::time::sleep(wait).await;
    }
    ticket
}
