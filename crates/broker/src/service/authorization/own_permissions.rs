//! Tells callers what they may do, so that the console offers nothing that would be denied.

use protocol::grpc::v1::{DescribePermissionsRequest, DescribePermissionsResponse};
use security::acl::Operation;

use crate::service::CallerScopedBrokerService;

impl CallerScopedBrokerService {
    /// Lists the caller's allowed operations. It attempts none of them, so it writes no audit line.
    pub fn describe_permissions(&self, request: &DescribePermissionsRequest) -> DescribePermissionsResponse {
        let view = self.view();
        DescribePermissionsResponse {
            cluster: allowed(|operation| view.may_with_cluster(operation)),
            topic: allowed(|operation| match request.topic.as_str() {
                "" => self.may_with_some_topic(operation),
                topic => view.may_with_topic(topic, operation),
            }),
            group: allowed(|operation| view.may_with_group(&request.group_id, operation)),
        }
    }
}

fn allowed(may: impl Fn(Operation) -> bool) -> Vec<String> {
    let operations = Operation::ALL_WORDS.iter().copied();
    operations
        .filter(|&operation| operation != Operation::All && may(operation))
        .map(|operation| operation.as_str().to_owned())
        .collect()
}
