//! Whether this cluster can have transactions: the one place that decides it.

use std::sync::Once;

use metadata::ClusterImage;
use protocol::ErrorCode;
use protocol::features::{METADATA_VERSION, NUMBERED_ENTRIES};

/// Ensures that the warning about unavailable transactions is logged only once. The warning is needed because Java
/// clients report the error as an authorization failure.
static WARNING_LOGGED: Once = Once::new();

/// Rejects transactional requests while the cluster may have brokers without transaction support, which would show
/// aborted records to `read_committed` consumers. The error is not retriable, so a producer fails immediately instead
/// of hanging.
pub(crate) fn transactions_served(image: &ClusterImage) -> Result<(), ErrorCode> {
    let level = image.metadata_version();
    if level >= NUMBERED_ENTRIES {
        return Ok(());
    }
    WARNING_LOGGED.call_once(|| {
        tracing::warn!(
            "a client requested transactions, which are not available at {METADATA_VERSION} {level}. Once every \
             node runs this version, run `ottla features upgrade`"
        );
    });
    Err(ErrorCode::TransactionalIdAuthorizationFailed)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn transactions_are_disabled_while_old_brokers_may_exist() {
        let mut image = ClusterImage::default();
        assert_eq!(
            transactions_served(&image),
            Err(ErrorCode::TransactionalIdAuthorizationFailed)
        );
        image
            .features
            .insert(METADATA_VERSION.to_owned(), NUMBERED_ENTRIES);
        assert_eq!(transactions_served(&image), Ok(()));
    }
}
