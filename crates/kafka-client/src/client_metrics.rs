//! Changes client metrics subscriptions (KIP-714).

use kafka_protocol::messages::incremental_alter_configs_request::{AlterConfigsResource, AlterableConfig};
use kafka_protocol::messages::{ApiKey, IncrementalAlterConfigsRequest};

use super::{BrokerError, ClientError, KafkaClient, wire};

const CLIENT_METRICS_RESOURCE: i8 = 16;
const SET: i8 = 0;
const DELETE: i8 = 1;

impl KafkaClient {
    /// Sets the keys that have a value, and deletes the others. A subscription without keys ceases to exist.
    pub async fn alter_client_metrics(
        &self,
        name: &str,
        keys: &[(&str, Option<String>)],
    ) -> Result<(), ClientError> {
        let configs = keys.iter().map(|(key, value)| {
            AlterableConfig::default()
                .with_name(wire(key))
                .with_config_operation(if value.is_some() { SET } else { DELETE })
                .with_value(value.as_deref().map(wire))
        });
        let resource = AlterConfigsResource::default()
            .with_resource_type(CLIENT_METRICS_RESOURCE)
            .with_resource_name(wire(name))
            .with_configs(configs.collect());
        let request = IncrementalAlterConfigsRequest::default().with_resources(vec![resource]);
        let response = self.retrying(|| self.call_any(&request)).await?.body;
        let api = ApiKey::IncrementalAlterConfigs;
        match response.responses.first() {
            Some(result) => ClientError::check(api, result.error_code, result.error_message.as_ref()),
            None => Err(ClientError::Rejected {
                api,
                error: BrokerError::omitted(),
            }),
        }
    }
}
