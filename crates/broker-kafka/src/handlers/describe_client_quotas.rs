//! DescribeClientQuotas (key 48), versions 0–1: lists the quotas of users, clients and addresses (KIP-546).

use kafka_protocol::{
    messages::{
        ApiKey, DescribeClientQuotasRequest, DescribeClientQuotasResponse,
        describe_client_quotas_request::ComponentData,
        describe_client_quotas_response::{EntityData, EntryData, ValueData},
    },
    protocol::StrBytes,
};
use protocol::ErrorCode;
use security::quota::{QuotaEntity, QuotaEntityName};

use crate::api::KafkaApi;
use crate::dispatch::run;
use crate::{RequestContext, admin};
use broker::service::{QuotaFilter, QuotaFilterComponent, QuotaFilterStrictness};

pub(crate) const API: KafkaApi = KafkaApi::new(ApiKey::DescribeClientQuotas, 0, 1, |request, body| {
    run(request, body, handle)
});

/// Kafka's quota entity types.
pub(super) const USER: &str = "user";
pub(super) const CLIENT_ID: &str = "client-id";
pub(super) const IP: &str = "ip";

async fn handle(
    request: RequestContext,
    message: DescribeClientQuotasRequest,
) -> DescribeClientQuotasResponse {
    // Authorize first, so that an unauthorized caller does not even see filter errors.
    let quotas = request.service.client_quotas();
    let quotas = quotas.map_err(|error| admin::failure(&error)).and_then(|quotas| {
        let filter = filter(message.components, message.strict);
        let filter = filter.map_err(|(code, why)| admin::rejection(code, why))?;
        Ok(quotas
            .into_iter()
            .filter(move |(entity, _)| filter.matches(entity)))
    });
    let quotas = match quotas {
        Ok(quotas) => quotas,
        Err((code, text)) => {
            return DescribeClientQuotasResponse::default()
                .with_error_code(code)
                .with_error_message(text)
                .with_entries(None);
        }
    };
    let entries = quotas.map(|(entity, values)| {
        let values = values.into_iter().map(|(key, value)| {
            ValueData::default()
                .with_key(StrBytes::from_static_str(key.as_str()))
                .with_value(value)
        });
        EntryData::default()
            .with_entity(parts(entity))
            .with_values(values.collect())
    });
    DescribeClientQuotasResponse::default().with_entries(Some(entries.collect()))
}

fn parts(entity: QuotaEntity) -> Vec<EntityData> {
    let parts = [
        (USER, entity.user),
        (CLIENT_ID, entity.client_id),
        (IP, entity.ip),
    ];
    let named = parts.into_iter().filter_map(|(kind, name)| Some((kind, name?)));
    named
        .map(|(kind, name)| {
            let name = match name {
                QuotaEntityName::Default => None,
                QuotaEntityName::Exactly(name) => Some(StrBytes::from_string(name)),
            };
            EntityData::default()
                .with_entity_type(StrBytes::from_static_str(kind))
                .with_entity_name(name)
        })
        .collect()
}

fn filter(components: Vec<ComponentData>, strict: bool) -> Result<QuotaFilter, (ErrorCode, String)> {
    let invalid = |why: String| (ErrorCode::InvalidRequest, why);
    let mut filter = QuotaFilter {
        others: if strict {
            QuotaFilterStrictness::MustNot
        } else {
            QuotaFilterStrictness::May
        },
        ..QuotaFilter::default()
    };
    for component in components {
        let kind = component.entity_type;
        let place = match kind.as_str() {
            USER => &mut filter.user,
            CLIENT_ID => &mut filter.client_id,
            IP => &mut filter.ip,
            "" => return Err(invalid("an entity type is empty".to_owned())),
            other => {
                let why = format!("entity type {other:?} is unknown; expected {USER}, {CLIENT_ID} or {IP}");
                return Err((ErrorCode::UnsupportedVersion, why));
            }
        };
        let part = match (component.match_type, component._match) {
            (0, Some(name)) => QuotaFilterComponent::Is(QuotaEntityName::Exactly(name.to_string())),
            (1, None) => QuotaFilterComponent::Is(QuotaEntityName::Default),
            (2, None) => QuotaFilterComponent::IsNamed,
            (kind @ 0..=2, name) => {
                let wrong = if name.is_some() {
                    "must not have a name"
                } else {
                    "needs a name"
                };
                return Err(invalid(format!("match type {kind} {wrong}")));
            }
            (other, _) => {
                return Err(invalid(format!(
                    "match type {other} is unknown; expected 0 (exact), 1 (default) or 2 (any)"
                )));
            }
        };
        if place.replace(part).is_some() {
            return Err(invalid(format!("the filter names {:?} twice", kind.as_str())));
        }
    }
    if filter.ip.is_some() && (filter.user.is_some() || filter.client_id.is_some()) {
        return Err(invalid(format!(
            "{IP} cannot be combined with {USER} or {CLIENT_ID} in one entity"
        )));
    }
    Ok(filter)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn component(kind: &'static str, match_type: i8, name: Option<&'static str>) -> ComponentData {
        ComponentData::default()
            .with_entity_type(StrBytes::from_static_str(kind))
            .with_match_type(match_type)
            .with_match(name.map(StrBytes::from_static_str))
    }

    #[test]
    fn quota_filters_are_parsed_as_in_kafka() {
        let read = filter(
            vec![component(USER, 0, Some("alice")), component(CLIENT_ID, 2, None)],
            true,
        );
        let alice = QuotaEntityName::Exactly("alice".to_owned());
        let expected = QuotaFilter {
            user: Some(QuotaFilterComponent::Is(alice)),
            client_id: Some(QuotaFilterComponent::IsNamed),
            ip: None,
            others: QuotaFilterStrictness::MustNot,
        };
        assert_eq!(read, Ok(expected));
        for (components, code) in [
            (vec![component("broker", 2, None)], ErrorCode::UnsupportedVersion),
            (vec![component("", 2, None)], ErrorCode::InvalidRequest),
            (vec![component(USER, 0, None)], ErrorCode::InvalidRequest),
            (vec![component(USER, 1, Some("alice"))], ErrorCode::InvalidRequest),
            (vec![component(USER, 3, None)], ErrorCode::InvalidRequest),
            (
                vec![component(USER, 1, None), component(USER, 2, None)],
                ErrorCode::InvalidRequest,
            ),
            (
                vec![component(USER, 1, None), component(IP, 2, None)],
                ErrorCode::InvalidRequest,
            ),
        ] {
            let rejected = filter(components.clone(), false).expect_err("nonsense");
            assert_eq!(rejected.0, code, "{components:?}");
        }
    }
}
