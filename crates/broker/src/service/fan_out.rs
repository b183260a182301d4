//! Calls several brokers concurrently.

use futures::future::{BoxFuture, join_all};
use protocol::BrokerId;
use tokio::time::{Instant, timeout_at};

use super::{ServiceError, ServiceResult};

/// Runs `call` once for each broker, and returns all results in the order of `brokers`.
///
/// A call that is pending at `deadline` fails with [`ServiceError::NoResponse`]. Without a deadline, the call's own connect
/// and request timeouts must bound it. Nothing is retried, because a failed call may have taken effect.
pub fn fan_out<'a, T: Send + 'a, F: Future<Output = ServiceResult<T>> + Send + 'a>(
    brokers: impl IntoIterator<Item = BrokerId>,
    deadline: Option<Instant>,
    call: impl Fn(BrokerId) -> F,
) -> BoxFuture<'a, Vec<(BrokerId, ServiceResult<T>)>> {
    let calls = brokers.into_iter().map(|id| until(deadline, id, call(id)));
    Box::pin(join_all(calls))
}

/// Explains why a broker's part of a response is missing.
pub(super) fn why_unavailable(id: BrokerId, error: &ServiceError) -> String {
    format!("broker {id}: {error}")
}

async fn until<T>(
    deadline: Option<Instant>,
    id: BrokerId,
    call: impl Future<Output = ServiceResult<T>>,
) -> (BrokerId, ServiceResult<T>) {
    let result = match deadline {
        Some(deadline) => timeout_at(deadline, call).await,
        None => Ok(call.await),
    };
    (id, result.unwrap_or(Err(ServiceError::NoResponse)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_silent_or_failing_broker_does_not_hide_the_other_results() {
        let call = |id: BrokerId| async move {
            match id.get() {
                3 => std::future::pending().await,
                1 => Err(tonic::Status::unavailable("refused").into()),
                _ => Ok(()),
            }
        };
        let results = fan_out([3, 1, 2].map(BrokerId), Some(Instant::now()), call).await;
        assert!(matches!(results[0], (BrokerId(3), Err(ServiceError::NoResponse))));
        assert!(matches!(results[1], (BrokerId(1), Err(ServiceError::Grpc(_)))));
        assert!(matches!(results[2], (BrokerId(2), Ok(()))));
    }
}
