//! Checks credentials once, for commands whose Kafka client would retry wrong ones for minutes.

use protocol::grpc::v1::ListTopicsRequest;
use tonic::Code;

use super::{ConnectionArgs, response_of};

impl ConnectionArgs {
    /// Fails if a broker rejects the credentials. Other errors may be transient and are left to the caller's client.
    pub(crate) fn check_login(&self) -> anyhow::Result<()> {
        // Any principal may send this request, and the response is filtered, so no denial is written to the audit log.
        let requested = self.run(async |mut admin| Ok(admin.list_topics(ListTopicsRequest::default()).await));
        match requested {
            Ok(Err(status)) if status.code() == Code::Unauthenticated => response_of(Err(status)),
            _ => Ok(()),
        }
    }
}
