//! The replies that a node reads while it logs in to another.

use futures::FutureExt;
use transport::node_login::SaslServerResponse;

/// Reading never panics, and a reply that is written again is read as it was.
pub fn run(mut data: &[u8]) {
    while let Some(Ok(reply)) = SaslServerResponse::read(&mut data).now_or_never() {
        let mut bytes = Vec::new();
        // Replacing invalid UTF-8 can make a reason too long to send.
        if let Some(Ok(())) = reply.write(&mut bytes).now_or_never() {
            let again = SaslServerResponse::read(&mut &bytes[..]).now_or_never();
            assert_eq!(again.and_then(Result::ok), Some(reply));
        }
    }
}
