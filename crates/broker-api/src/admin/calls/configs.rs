//! The calls for configurations.

use metadata::ConfigResource;
use metadata::config_review::{ConfigChange, ConfigReview};
use metadata::configs::DescribedConfig;
use protocol::grpc::v1::{
    AdminAlterConfigsRequest, AdminAlterConfigsResponse, AdminConfigScope, AlterConfig, AlterConfigsRequest,
    AlterConfigsResource, ConfigDescription, ConfigOp, ConfigResourceType, DescribeClusterDefaultsRequest,
    DescribeConfigsRequest, DescribeConfigsResponse, KafkaError, ListConfiguredGroupsRequest,
    ListConfiguredGroupsResponse,
};
use protocol::{BrokerId, ErrorCode, TopicName};
use tonic::Status;

use super::AdminCall;
use crate::admin::{QUERY_TIMEOUT, convert, refused, timeout};
use broker::service::ServiceError;

/// More than any resource has. An unknown key costs a search for a similar one.
const MAX_REVIEWED_KEYS: usize = 500;

pub(super) async fn describe_configs(
    call: &AdminCall<'_>,
    request: DescribeConfigsRequest,
) -> Result<DescribeConfigsResponse, Status> {
    call.known_view()?;
    let (_, _, resource) = match config_resource(request.scope, &request.name) {
        Ok(resource) => resource,
        Err(error) => {
            return Ok(DescribeConfigsResponse {
                error: Some(error),
                configs: Vec::new(),
            });
        }
    };
    if let ConfigResource::Topic(topic) = &resource {
        call.confirm_partitions(vec![(topic.as_str(), 0)])
            .await
            .check_all()
            .map_err(|timeout| crate::records::status::of(&timeout.into()))?;
    }
    let described = match call.describe_configs(&resource) {
        Ok(described) => described,
        Err(ServiceError::OtherBroker { owner, .. }) => {
            let mut peer = call.peer(owner, QUERY_TIMEOUT).await?;
            let mut response = peer.describe_configs(request).await?.into_inner();
            // The other broker has answered for this broker's permissions.
            for config in response
                .configs
                .iter_mut()
                .filter(|config| config.cannot_change.is_empty())
            {
                let reason = call.reason_not_to_change(&resource, &config.name, config.read_only);
                reason.unwrap_or_default().clone_into(&mut config.cannot_change);
            }
            return Ok(response);
        }
        Err(error) => {
            return Ok(DescribeConfigsResponse {
                error: Some(refused(error.code(), error.to_string())),
                configs: Vec::new(),
            });
        }
    };
    let configs = described
        .into_iter()
        .map(|config| to_wire(call, &resource, config))
        .collect();
    Ok(DescribeConfigsResponse { error: None, configs })
}

pub(super) fn describe_cluster_defaults(
    call: &AdminCall<'_>,
    _: DescribeClusterDefaultsRequest,
) -> Result<DescribeConfigsResponse, Status> {
    call.known_view()?;
    let configs = call
        .cluster_defaults()?
        .into_iter()
        .map(|(config, brokers)| ConfigDescription {
            overriding_brokers: brokers.into_iter().map(BrokerId::get).collect(),
            ..to_wire(call, &ConfigResource::ClusterDefault, config)
        });
    Ok(DescribeConfigsResponse {
        error: None,
        configs: configs.collect(),
    })
}

fn to_wire(call: &AdminCall<'_>, resource: &ConfigResource, config: DescribedConfig) -> ConfigDescription {
    let cannot_change = call.reason_not_to_change(resource, &config.name, config.read_only);
    ConfigDescription {
        name: config.name.into_owned(),
        value: config.value.unwrap_or_default(),
        source: convert::config_source(config.source).to_owned(),
        read_only: config.read_only,
        documentation: config.doc.to_owned(),
        cannot_change: cannot_change.unwrap_or_default().to_owned(),
        overriding_brokers: Vec::new(),
    }
}

pub(super) fn review(
    call: &AdminCall<'_>,
    request: &AdminAlterConfigsRequest,
) -> Result<ConfigReview, KafkaError> {
    let (_, _, resource) = config_resource(request.scope, &request.name)?;
    if request.set.len() + request.delete.len() > MAX_REVIEWED_KEYS {
        let why = format!("a change of more than {MAX_REVIEWED_KEYS} keys cannot be reviewed");
        return Err(refused(ErrorCode::InvalidRequest, why));
    }
    let set = request
        .set
        .iter()
        .map(|(key, value)| (key.clone(), Some(value.clone())));
    let values = set
        .chain(request.delete.iter().map(|key| (key.clone(), None)))
        .collect();
    Ok(call.review_config_change(ConfigChange { resource, values }))
}

pub(super) fn list_configured_groups(
    call: &AdminCall<'_>,
    _: ListConfiguredGroupsRequest,
) -> Result<ListConfiguredGroupsResponse, Status> {
    let group_ids = call.configured_groups()?;
    Ok(ListConfiguredGroupsResponse { group_ids })
}

pub(super) async fn admin_alter_configs(
    call: &AdminCall<'_>,
    request: AdminAlterConfigsRequest,
) -> Result<AdminAlterConfigsResponse, Status> {
    let (kind, name, _) = match config_resource(request.scope, &request.name) {
        Ok(resource) => resource,
        Err(error) => return Ok(AdminAlterConfigsResponse { error: Some(error) }),
    };
    if !request.planned_on.is_empty()
        && !review(call, &request).is_ok_and(|now| now.planned_on == request.planned_on)
    {
        let why = "nothing was changed, because these settings or their topics have changed since the review; review the \
                   change again";
        let error = Some(refused(ErrorCode::InvalidUpdateVersion, why));
        return Ok(AdminAlterConfigsResponse { error });
    }
    let set = request.set.into_iter().map(|(key, value)| AlterConfig {
        key,
        op: ConfigOp::Set as i32,
        value: Some(value),
    });
    let delete = request.delete.into_iter().map(|key| AlterConfig {
        key,
        op: ConfigOp::Delete as i32,
        value: None,
    });
    let resource = AlterConfigsResource {
        resource_type: kind as i32,
        resource_name: name,
        configs: set.chain(delete).collect(),
    };
    let alter = AlterConfigsRequest {
        resources: vec![resource],
        validate_only: request.validate_only,
        replace_all: false,
        policy: None,
    };
    let (_, deadline) = timeout(None);
    let reply = call.alter_configs(alter, deadline).await?;
    let error = reply
        .resources
        .into_iter()
        .next()
        .and_then(|resource| resource.error);
    Ok(AdminAlterConfigsResponse { error })
}

/// Parses a resource type (`scope`) and a name into a configuration resource. An error is meant for the response body,
/// not for a gRPC status.
fn config_resource(
    scope: i32,
    name: &str,
) -> Result<(ConfigResourceType, String, ConfigResource), KafkaError> {
    let invalid = |message: String| refused(ErrorCode::InvalidRequest, message);
    match AdminConfigScope::try_from(scope) {
        Ok(AdminConfigScope::Topic) => TopicName::new(name)
            .map(|topic| {
                (
                    ConfigResourceType::Topic,
                    name.to_owned(),
                    ConfigResource::Topic(topic),
                )
            })
            .map_err(|error| refused(ErrorCode::InvalidTopicException, error.to_string())),
        Ok(AdminConfigScope::Broker) => name
            .parse()
            .map(|id| {
                (
                    ConfigResourceType::Broker,
                    name.to_owned(),
                    ConfigResource::Broker(BrokerId(id)),
                )
            })
            .map_err(|_| invalid(format!("{name:?} is not a broker id"))),
        Ok(AdminConfigScope::Cluster) if name.is_empty() => Ok((
            ConfigResourceType::Broker,
            String::new(),
            ConfigResource::ClusterDefault,
        )),
        Ok(AdminConfigScope::Cluster) => Err(invalid(format!(
            "the cluster-wide default takes no resource name, but {name:?} was given"
        ))),
        Ok(AdminConfigScope::Group) if name.is_empty() => Err(invalid("the group id is empty".to_owned())),
        Ok(AdminConfigScope::Group) => Ok((
            ConfigResourceType::Group,
            name.to_owned(),
            ConfigResource::Group(name.to_owned()),
        )),
        Ok(AdminConfigScope::TopicPolicy) => {
            metadata::configs::policies::check_prefix(name).map_err(invalid)?;
            let resource = ConfigResource::TopicPolicy(name.to_owned());
            Ok((ConfigResourceType::TopicPolicy, name.to_owned(), resource))
        }
        Ok(AdminConfigScope::Unspecified) | Err(_) => Err(invalid(format!(
            "configuration scope {scope} is unknown: 1 topic, 2 broker, 3 cluster, 4 group, 5 topic policy"
        ))),
    }
}
