//! Checks credentials once, for commands whose Kafka client would retry wrong ones for minutes.

use protocol::grpc::v1::ListTopicsRequest;
use tonic::Code;

use super::{Target, answer};

impl Target {
    /// Fails if a broker rejects the credentials. Other errors may be transient and are left to the caller's client.
    pub(crate) fn check_login(&self) -> anyhow::Result<()> {
        // Any principal may send this request, and the response is filtered, so no denial is written to the audit log.
        let asked = self.run(async |mut admin| Ok(admin.list_topics(ListTopicsRequest::default()).await));
        match asked {
            Ok(Err(status)) if status.code() == Code::Unauthenticated => answer(Err(status)),
            _ => Ok(()),
        }
    }
}
