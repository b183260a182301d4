//! Fetches the descriptions of groups, many in each request.

use futures::future::OptionFuture;
use futures::{StreamExt, TryStreamExt, stream};
use protocol::ErrorCode;
use protocol::grpc::v1::{
    DescribeGroupLagRequest, DescribeGroupLagResponse, DescribeGroupRequest, DescribeManyGroupsRequest,
    GroupWithLag, KafkaError,
};
use tonic::{Code, Status};

use crate::admin::{AuthenticatedAdminClient, response_of};

/// The number of groups in one request.
const GROUPS_PER_REQUEST: usize = 250;
/// The number of such requests at a time, so that the command and the brokers work at once.
const CONCURRENT_REQUESTS: usize = 4;
/// The number of groups that are described concurrently if each needs its own request.
const CONCURRENT_GROUPS: usize = 32;

/// Describes the groups in order, each with its own error.
pub(super) async fn groups(
    client: &AuthenticatedAdminClient,
    ids: &[String],
    include_lag: bool,
) -> anyhow::Result<Vec<GroupWithLag>> {
    let mut calls = ids
        .chunks(GROUPS_PER_REQUEST)
        .enumerate()
        .map(async |(number, some)| {
            let request = DescribeManyGroupsRequest {
                group_ids: some.to_vec(),
                include_lag,
                // A coordinator measures all its groups at once.
                refresh: number == 0,
                refresh_all_coordinators: include_lag && number == 0 && ids.len() > GROUPS_PER_REQUEST,
            };
            match client.clone().describe_many_groups(request.clone()).await {
                // The broker runs the previous release, or the groups have too many partitions for one response.
                Err(status) if matches!(status.code(), Code::Unimplemented | Code::OutOfRange) => {
                    let each = some.iter().enumerate();
                    let each = each.map(|(index, id)| {
                        alone(
                            client.clone(),
                            id,
                            include_lag,
                            request.refresh && index < CONCURRENT_GROUPS,
                        )
                    });
                    let described = stream::iter(each).buffered(CONCURRENT_GROUPS).try_collect().await;
                    response_of(Result::map(described, tonic::Response::new))
                }
                reply => Ok(response_of(reply)?.groups),
            }
        });
    // The others begin after that measurement. If they asked for one too, they would wait for the pause before the next.
    let mut described = OptionFuture::from(calls.next())
        .await
        .transpose()?
        .unwrap_or_default();
    described.extend(
        stream::iter(calls)
            .buffered(CONCURRENT_REQUESTS)
            .try_concat()
            .await?,
    );
    Ok(described)
}

async fn alone(
    mut client: AuthenticatedAdminClient,
    id: &str,
    include_lag: bool,
    refresh: bool,
) -> Result<GroupWithLag, Status> {
    let request = DescribeGroupRequest {
        group_id: id.to_owned(),
    };
    let (group, mut lag) = (client.describe_group(request).await?.into_inner(), None);
    if include_lag && group.error.is_none() {
        let request = DescribeGroupLagRequest {
            group_id: id.to_owned(),
            refresh,
        };
        // The offsets are useful without the lag, so its failure is only this group's error.
        let failed = |status: Status| DescribeGroupLagResponse {
            error: Some(KafkaError {
                code: ErrorCode::UnknownServerError.code().into(),
                message: status.message().to_owned(),
            }),
            ..DescribeGroupLagResponse::default()
        };
        let reply = client.describe_group_lag(request).await;
        lag = Some(reply.map_or_else(failed, tonic::Response::into_inner));
    }
    Ok(GroupWithLag {
        group: Some(group),
        lag,
    })
}
