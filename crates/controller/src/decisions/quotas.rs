//! Sets and removes client quotas (KIP-546).

use std::collections::BTreeSet;

use metadata::access;
use protocol::grpc::v1::{AlterClientQuotasRequest, AlterQuotaValue, KafkaError, MetadataRecord};
use security::quota::{QuotaEntity, QuotaKey};

use super::{
    AccessControlChangeError, ControllerResult, DecisionContext, acls::check_request, kafka_error, success,
};

/// Changes quotas. Each entity is decided separately, and either all of its values change or none.
pub fn alter_client_quotas(
    view: DecisionContext<'_>,
    request: &AlterClientQuotasRequest,
) -> ControllerResult<Vec<KafkaError>> {
    let changes = request
        .entries
        .iter()
        .map(|entry| entry.values.len().max(1))
        .sum();
    let checked = check_request(changes);
    let (mut records, mut seen) = (Vec::new(), BTreeSet::new());
    let results = request.entries.iter().map(|entry| {
        let entity = entry.entity.as_ref().map(access::entity_from_wire);
        let entity = entity.unwrap_or_default();
        let altered = checked.clone().and_then(|()| {
            if !seen.insert(entity.clone()) {
                let why = "the request names an entity twice".to_owned();
                return Err(AccessControlChangeError::Invalid(why));
            }
            alter(view, &entity, &entry.values)
        });
        match altered {
            Ok(new_records) => {
                records.extend(new_records);
                success()
            }
            Err(error) => kafka_error(&error),
        }
    });
    let reply = results.collect();
    if request.validate_only {
        return ControllerResult::unchanged(reply);
    }
    ControllerResult { records, reply }
}

fn alter(
    view: DecisionContext<'_>,
    entity: &QuotaEntity,
    values: &[AlterQuotaValue],
) -> Result<Vec<MetadataRecord>, AccessControlChangeError> {
    let invalid = |why: String| AccessControlChangeError::Invalid(why);
    entity.check().map_err(|error| invalid(error.to_string()))?;
    let known = view.image.client_quotas.get(entity);
    let mut named = BTreeSet::new();
    let mut records = Vec::new();
    for change in values {
        let key = QuotaKey::from_text(&change.key)
            .ok_or_else(|| invalid(format!("{:?} is not a quota key", change.key)))?;
        if !named.insert(key) {
            return Err(invalid(format!("the request names {} twice", change.key)));
        }
        if let Some(value) = change.value {
            key.check(entity, value)
                .map_err(|error| invalid(error.to_string()))?;
            if key == QuotaKey::ConnectionCreationRate && value < 1.0 {
                return Err(invalid(format!(
                    "{}={value} would reject every connection; the minimum is 1",
                    change.key
                )));
            }
        }
        let old = known.and_then(|values| values.get(&key)).copied();
        if old != change.value {
            records.push(access::quota_record(entity, key, change.value));
        }
    }
    Ok(records)
}
