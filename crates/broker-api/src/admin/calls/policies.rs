//! The calls for topic policies. `AdminAlterConfigs` changes them.

use protocol::grpc::v1::{
    CheckTopicPoliciesRequest, CheckTopicPoliciesResponse, ListTopicPoliciesRequest,
    ListTopicPoliciesResponse,
};
use tonic::Status;

use super::AdminCall;

pub(super) async fn list_topic_policies(
    call: &AdminCall<'_>,
    request: ListTopicPoliciesRequest,
) -> Result<ListTopicPoliciesResponse, Status> {
    let policies = call.topic_policies(&request).await?;
    Ok(ListTopicPoliciesResponse { policies })
}

pub(super) async fn check_topic_policies(
    call: &AdminCall<'_>,
    request: CheckTopicPoliciesRequest,
) -> Result<CheckTopicPoliciesResponse, Status> {
    let rejections = call.check_topic_policies(&request).await?;
    Ok(CheckTopicPoliciesResponse { rejections })
}
