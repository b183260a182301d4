//! Logs why topics were not created automatically. A Metadata response has no room for the reason.

use std::hash::{DefaultHasher, Hash, Hasher};

use protocol::ErrorCode;
use protocol::grpc::v1::CreatedTopic;
use protocol::log_limiter::LogRateLimiter;

/// Clients repeat a rejected request many times a second. Topics are spread over several limiters, so that one such client
/// rarely hides another's topic, and so that any number of names takes the same memory.
#[derive(Debug, Default)]
pub struct RejectedCreationLog([LogRateLimiter; 32]);

impl RejectedCreationLog {
    /// Logs the results that a policy or another limit has rejected.
    pub(crate) fn log(&self, results: &[CreatedTopic]) {
        let code = i32::from(ErrorCode::PolicyViolation.code());
        for topic in results {
            let Some(error) = topic.error.as_ref().filter(|error| error.code == code) else {
                continue;
            };
            let mut hasher = DefaultHasher::new();
            topic.name.hash(&mut hasher);
            if let Some(permit) = self.0[hasher.finish() as usize % self.0.len()].may_log() {
                tracing::warn!(topic = %topic.name, "cannot create a topic automatically: {}{permit}", error.message);
            }
        }
    }
}
