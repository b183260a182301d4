//! DescribeConfigs (key 32), versions 1–4: the effective configuration of a topic, broker or group, with each value's
//! source.
//!
//! Any broker describes topics, groups and the cluster-wide default from its metadata image and its own static
//! configuration. As in Kafka, a broker's configuration must be requested from that broker.

use std::borrow::Cow;
use std::sync::atomic::Ordering;

use kafka_protocol::{
    messages::{
        ApiKey, DescribeConfigsRequest, DescribeConfigsResponse,
        describe_configs_request::DescribeConfigsResource,
        describe_configs_response::{
            DescribeConfigsResourceResult, DescribeConfigsResult, DescribeConfigsSynonym,
        },
    },
    protocol::StrBytes,
};
use metadata::configs::{kafka_type, node_keys, show_pinned_defaults_as_stored, to_kafka_form};

use crate::api::KafkaApi;
use crate::dispatch::run;
use crate::{RequestContext, admin, config_resource};
use broker::service::ServiceError;

pub(crate) const API: KafkaApi = KafkaApi::new(ApiKey::DescribeConfigs, 1, 4, |request, body| {
    run(request, body, handle)
});

/// The source DYNAMIC_BROKER_LOGGER_CONFIG.
const LOGGER_SOURCE: i8 = 6;

/// Kafka lists these keys only while they are set, and tools take a listed one for an active throttle.
const THROTTLES: [&str; 3] = [
    node_keys::FOLLOWER_REPLICATION_THROTTLED_RATE.name,
    node_keys::LEADER_REPLICATION_THROTTLED_RATE.name,
    node_keys::REPLICA_ALTER_LOG_DIRS_IO_MAX_BYTES_PER_SECOND.name,
];

async fn handle(request: RequestContext, message: DescribeConfigsRequest) -> DescribeConfigsResponse {
    let (synonyms, documentation) = (
        message.include_synonyms,
        message.include_documentation && request.version >= 3,
    );
    let results = message.resources.into_iter().map(|resource| {
        let result = DescribeConfigsResult::default()
            .with_resource_type(resource.resource_type)
            .with_resource_name(resource.resource_name.clone());
        match describe(&request, &resource, synonyms, documentation) {
            Ok(configs) => result.with_configs(configs),
            Err(error) => {
                let (code, text) = admin::failure(&error);
                result.with_error_code(code).with_error_message(text)
            }
        }
    });
    DescribeConfigsResponse::default().with_results(results.collect())
}

fn wire_name(name: Cow<'static, str>) -> StrBytes {
    match name {
        Cow::Borrowed(name) => StrBytes::from_static_str(name),
        Cow::Owned(name) => StrBytes::from_string(name),
    }
}

fn describe(
    request: &RequestContext,
    wanted: &DescribeConfigsResource,
    synonyms: bool,
    documentation: bool,
) -> Result<Vec<DescribeConfigsResourceResult>, ServiceError> {
    // A null or empty key list means all keys.
    let keys = wanted.configuration_keys.as_deref().unwrap_or_default();
    let is_wanted = |name: &str| keys.is_empty() || keys.iter().any(|key| key.as_str() == name);
    if wanted.resource_type == config_resource::BROKER_LOGGER {
        let levels = request.service.log_levels(&wanted.resource_name)?.into_iter();
        let levels = levels
            .filter(|(logger, _)| is_wanted(logger))
            .map(|(logger, level)| {
                DescribeConfigsResourceResult::default()
                    .with_name(logger.into())
                    .with_value(Some(StrBytes::from_static_str(level)))
                    .with_config_source(LOGGER_SOURCE)
            });
        return Ok(levels.collect());
    }
    let resource = config_resource::parse(wanted.resource_type, &wanted.resource_name)?;
    let mut configs = request.service.describe_configs(&resource)?;
    if request.connection.is_mirror_link.load(Ordering::Relaxed) {
        show_pinned_defaults_as_stored(&mut configs);
    }
    configs.retain(|config| !(config.is_default && THROTTLES.contains(&&*config.name)));
    if let Some(mut alias) = configs
        .iter()
        .find(|config| config.name == node_keys::NODE_ID.name)
        .cloned()
    {
        alias.name = "broker.id".into();
        configs.push(alias);
    }
    to_kafka_form(&resource, &mut configs);

    Ok(configs
        .into_iter()
        .filter(|config| is_wanted(&config.name))
        .map(|config| {
            let kind = kafka_type(&config);
            let mut result = DescribeConfigsResourceResult::default()
                .with_name(wire_name(config.name))
                .with_value(config.value.clone().map(StrBytes::from_string))
                .with_read_only(config.read_only)
                .with_config_source(config.source as i8)
                .with_is_sensitive(config.sensitive);
            if synonyms {
                let synonyms = config.synonyms.into_iter().map(|synonym| {
                    DescribeConfigsSynonym::default()
                        .with_name(wire_name(synonym.name))
                        .with_value(synonym.value.map(StrBytes::from_string))
                        .with_source(synonym.source as i8)
                });
                result = result.with_synonyms(synonyms.collect());
            }
            if request.version >= 3 {
                result = result.with_config_type(kind);
            }
            result.with_documentation(documentation.then(|| StrBytes::from_static_str(config.doc)))
        })
        .collect())
}
