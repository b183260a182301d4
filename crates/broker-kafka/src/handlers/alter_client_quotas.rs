//! AlterClientQuotas (key 49), versions 0–1: sets and removes quotas of users, clients and addresses (KIP-546).
//! Forwarded to the active controller.

use kafka_protocol::messages::{
    AlterClientQuotasRequest, AlterClientQuotasResponse, ApiKey,
    alter_client_quotas_request::{EntityData, EntryData},
    alter_client_quotas_response::{EntityData as AlteredEntity, EntryData as Altered},
};
use protocol::{
    ErrorCode,
    grpc::v1::{self, AlterClientQuota, AlterQuotaValue, QuotaEntity},
};

use super::describe_client_quotas::{CLIENT_ID, IP, USER};
use crate::api::KafkaApi;
use crate::dispatch::run;
use crate::{RequestContext, admin};
use broker::relay::kafka_error;

pub(crate) const API: KafkaApi = KafkaApi::new(ApiKey::AlterClientQuotas, 0, 1, |request, body| {
    run(request, body, handle)
});

async fn handle(request: RequestContext, message: AlterClientQuotasRequest) -> AlterClientQuotasResponse {
    let (timeout_ms, deadline) = admin::deadline(admin::DEFAULT_REQUEST_TIMEOUT_MS);
    let named: Vec<_> = message.entries.iter().map(|entry| entry.entity.clone()).collect();
    let read: Vec<_> = message.entries.into_iter().map(to_wire).collect();
    let alter = v1::AlterClientQuotasRequest {
        entries: read
            .iter()
            .filter_map(|entry| entry.as_ref().ok().cloned())
            .collect(),
        validate_only: message.validate_only,
        timeout_ms,
    };
    // The controller returns results only for the entries that parsed, in order.
    let results: Vec<_> = match request.service.alter_client_quotas(alter, deadline).await {
        Ok(quota_results) => {
            let mut quota_results = quota_results.into_iter();
            let results = read.into_iter().map(|entry| match entry {
                Ok(_) => quota_results.next(),
                Err(why) => Some(kafka_error(ErrorCode::InvalidRequest, why)),
            });
            results.collect()
        }
        Err(error) => vec![Some(kafka_error(error.code(), error.to_string())); named.len()],
    };
    let entries = named.into_iter().zip(results).map(|(entity, result)| {
        let (code, text) = admin::outcome(result);
        let entity = entity.into_iter().map(|part| {
            AlteredEntity::default()
                .with_entity_type(part.entity_type)
                .with_entity_name(part.entity_name)
        });
        Altered::default()
            .with_error_code(code)
            .with_error_message(text)
            .with_entity(entity.collect())
    });
    AlterClientQuotasResponse::default().with_entries(entries.collect())
}

/// Converts an entry, or returns an error message.
fn to_wire(entry: EntryData) -> Result<AlterClientQuota, String> {
    let values = entry.ops.into_iter().map(|op| AlterQuotaValue {
        key: op.key.to_string(),
        value: (!op.remove).then_some(op.value),
    });
    Ok(AlterClientQuota {
        entity: Some(entity(entry.entity)?),
        values: values.collect(),
    })
}

/// Converts an entity. A null name means the default, which the internal protocol encodes as an empty name. Empty names
/// are rejected, as in Kafka.
fn entity(parts: Vec<EntityData>) -> Result<QuotaEntity, String> {
    let mut entity = QuotaEntity::default();
    for part in parts {
        let kind = part.entity_type;
        let place = match kind.as_str() {
            USER => &mut entity.user,
            CLIENT_ID => &mut entity.client_id,
            IP => &mut entity.ip,
            other => {
                return Err(format!(
                    "entity type {other:?} is unknown; expected {USER}, {CLIENT_ID} or {IP}"
                ));
            }
        };
        let name = match part.entity_name {
            Some(name) if name.is_empty() => return Err(format!("the name of a {} is empty", kind.as_str())),
            Some(name) => name.to_string(),
            None => String::new(),
        };
        if place.replace(name).is_some() {
            return Err(format!("an entity has the type {:?} twice", kind.as_str()));
        }
    }
    Ok(entity)
}

#[cfg(test)]
mod tests {
    use kafka_protocol::protocol::StrBytes;

    use super::*;

    #[test]
    fn quota_entities_are_parsed_as_in_kafka() {
        let part = |kind: &'static str, name: Option<&'static str>| {
            EntityData::default()
                .with_entity_type(StrBytes::from_static_str(kind))
                .with_entity_name(name.map(StrBytes::from_static_str))
        };
        let read = entity(vec![part(USER, None), part(CLIENT_ID, Some("app"))]);
        let expected = QuotaEntity {
            user: Some(String::new()),
            client_id: Some("app".to_owned()),
            ip: None,
        };
        assert_eq!(read, Ok(expected));
        for parts in [
            vec![part(USER, Some(""))],
            vec![part("topic", Some("a"))],
            vec![part(USER, None), part(USER, Some("a"))],
        ] {
            assert!(entity(parts.clone()).is_err(), "{parts:?}");
        }
    }
}
