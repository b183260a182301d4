//! Converts ACLs, SCRAM credentials and client quotas to and from their protobuf form.

use imbl::OrdMap;
use protocol::grpc::v1::{
    self, AclRecord, ClientQuotaRecord, MetadataRecord, ScramCredentialRecord, metadata_record::Record,
};
use security::{
    Principal,
    acl::{
        AclBinding, AclFilter, AclResource, AclSet, CLUSTER, Operation, PatternFilter, PatternType,
        Permission, ResourceType,
    },
    quota::{QuotaEntity, QuotaEntityName, QuotaKey, QuotaSet},
    scram::{ScramCredential, ScramMechanism},
};

use crate::records::record;
use crate::{BrokerRegistration, ClusterImage};

/// The warning for an ACL whose principal is a group, in a cluster whose clients have no groups.
pub const GROUP_ACLS_IGNORED: &str = "an ALLOW or DENY for a group matches no client until the cluster knows which claim of an \
    OAuth token lists the groups; set it with `ottla configs alter --cluster --set ottla.acl.groups.claim=CLAIM`";

/// Kafka's code for the `ANY` pattern type of an ACL filter.
const ANY_PATTERN: i32 = 1;
const MATCH_PATTERN: i32 = 2;

/// Encodes an ACL as protobuf.
pub fn acl_to_wire(acl: &AclBinding) -> v1::Acl {
    v1::Acl {
        resource_type: acl.resource_type.code().into(),
        pattern_type: acl.pattern_type.code().into(),
        resource_name: acl.resource_name.clone(),
        principal: acl.principal.to_string(),
        host: acl.host.clone(),
        operation: acl.operation.code().into(),
        permission: acl.permission.code().into(),
    }
}

/// Encodes an ACL for the admin API, which uses names instead of Kafka's codes.
pub fn to_admin_acl(acl: &AclBinding) -> v1::AdminAcl {
    v1::AdminAcl {
        resource_type: acl.resource_type.to_string(),
        pattern_type: acl.pattern_type.to_string(),
        resource_name: acl.resource_name.clone(),
        principal: acl.principal.to_string(),
        host: acl.host.clone(),
        operation: acl.operation.to_string(),
        permission: acl.permission.to_string(),
    }
}

fn word<T>(what: &str, number: i32, known: impl Fn(i8) -> Option<T>) -> Result<T, String> {
    let word = i8::try_from(number).ok().and_then(known);
    word.ok_or_else(|| format!("{number} is not a valid ACL {what}"))
}

/// Decodes an ACL. The error message names the invalid value.
pub fn acl_from_wire(acl: &v1::Acl) -> Result<AclBinding, String> {
    Ok(AclBinding {
        resource_type: word("resource type", acl.resource_type, ResourceType::from_code)?,
        pattern_type: word("pattern type", acl.pattern_type, PatternType::from_code)?,
        resource_name: acl.resource_name.clone(),
        principal: Principal::parse(&acl.principal).map_err(|error| error.to_string())?,
        host: acl.host.clone(),
        operation: word("operation", acl.operation, Operation::from_code)?,
        permission: word("permission", acl.permission, Permission::from_code)?,
    })
}

/// Encodes an ACL filter as protobuf.
pub fn filter_to_wire(filter: &AclFilter) -> v1::AclFilter {
    v1::AclFilter {
        resource_type: filter.resource_type.map(|word| word.code().into()),
        pattern_type: match filter.pattern {
            PatternFilter::Any => ANY_PATTERN,
            PatternFilter::Match => MATCH_PATTERN,
            PatternFilter::Exactly(pattern) => pattern.code().into(),
        },
        resource_name: filter.resource_name.clone(),
        principal: filter.principal.clone(),
        host: filter.host.clone(),
        operation: filter.operation.map(|word| word.code().into()),
        permission: filter.permission.map(|word| word.code().into()),
    }
}

/// Decodes an ACL filter. The error message names the invalid value.
pub fn filter_from_wire(filter: &v1::AclFilter) -> Result<AclFilter, String> {
    fn some<T>(
        number: Option<i32>,
        what: &str,
        known: impl Fn(i8) -> Option<T>,
    ) -> Result<Option<T>, String> {
        number.map(|number| word(what, number, known)).transpose()
    }
    Ok(AclFilter {
        resource_type: some(filter.resource_type, "resource type", ResourceType::from_code)?,
        pattern: match filter.pattern_type {
            ANY_PATTERN => PatternFilter::Any,
            MATCH_PATTERN => PatternFilter::Match,
            other => PatternFilter::Exactly(word("pattern type", other, PatternType::from_code)?),
        },
        resource_name: filter.resource_name.clone(),
        principal: filter.principal.clone(),
        host: filter.host.clone(),
        operation: some(filter.operation, "operation", Operation::from_code)?,
        permission: some(filter.permission, "permission", Permission::from_code)?,
    })
}

/// The record that adds an ACL.
pub fn acl_record(acl: &AclBinding) -> MetadataRecord {
    record(Record::Acl(AclRecord {
        acl: Some(acl_to_wire(acl)),
        removed: false,
    }))
}

/// The record that removes an ACL.
pub fn remove_acl_record(acl: &AclBinding) -> MetadataRecord {
    record(Record::Acl(AclRecord {
        acl: Some(acl_to_wire(acl)),
        removed: true,
    }))
}

/// The record that sets a user's credential, or (`None`) removes it.
pub fn credential_record(
    user: &str,
    mechanism: ScramMechanism,
    credential: Option<&ScramCredential>,
) -> MetadataRecord {
    record(Record::ScramCredential(ScramCredentialRecord {
        user: user.to_owned(),
        mechanism: mechanism.code().into(),
        credential: credential.map(credential_to_wire),
    }))
}

/// Encodes a SCRAM credential as protobuf.
pub fn credential_to_wire(credential: &ScramCredential) -> v1::ScramCredential {
    v1::ScramCredential {
        salt: credential.salt.clone().into(),
        stored_key: credential.stored_key.clone().into(),
        server_key: credential.server_key.clone().into(),
        iterations: credential.iterations,
    }
}

/// The record that sets a quota, or (`None`) removes it.
pub fn quota_record(entity: &QuotaEntity, key: QuotaKey, value: Option<f64>) -> MetadataRecord {
    record(Record::ClientQuota(ClientQuotaRecord {
        entity: Some(entity_to_wire(entity)),
        key: key.as_str().to_owned(),
        value,
    }))
}

/// Encodes a quota entity as protobuf.
pub fn entity_to_wire(entity: &QuotaEntity) -> v1::QuotaEntity {
    let name = |name: &Option<QuotaEntityName>| {
        name.as_ref().map(|name| match name {
            QuotaEntityName::Default => String::new(),
            QuotaEntityName::Exactly(name) => name.clone(),
        })
    };
    v1::QuotaEntity {
        user: name(&entity.user),
        client_id: name(&entity.client_id),
        ip: name(&entity.ip),
    }
}

/// Decodes a quota entity.
pub fn entity_from_wire(entity: &v1::QuotaEntity) -> QuotaEntity {
    let name = |name: &Option<String>| {
        name.as_ref().map(|name| match name.as_str() {
            "" => QuotaEntityName::Default,
            name => QuotaEntityName::Exactly(name.to_owned()),
        })
    };
    QuotaEntity {
        user: name(&entity.user),
        client_id: name(&entity.client_id),
        ip: name(&entity.ip),
    }
}

/// Decodes a SCRAM mechanism from its code.
pub fn mechanism(number: i32) -> Result<ScramMechanism, String> {
    let mechanism = i8::try_from(number).ok().and_then(ScramMechanism::from_code);
    mechanism.ok_or_else(|| format!("{number} is not a SCRAM mechanism"))
}

/// Decodes a SCRAM credential from its metadata record.
pub fn credential_from_record(credential: &v1::ScramCredential) -> ScramCredential {
    ScramCredential {
        salt: credential.salt.to_vec(),
        stored_key: credential.stored_key.to_vec(),
        server_key: credential.server_key.to_vec(),
        iterations: credential.iterations,
    }
}

pub(crate) fn acl_from_record(acl: Option<&v1::Acl>) -> Result<AclBinding, String> {
    acl_from_wire(acl.ok_or("an ACL record has no ACL")?)
}

pub(crate) fn entity_from_record(entity: Option<&v1::QuotaEntity>) -> QuotaEntity {
    entity.map_or_default(entity_from_wire)
}

pub(crate) fn quota_key(text: &str) -> Result<QuotaKey, String> {
    QuotaKey::from_text(text).ok_or_else(|| format!("{text:?} is not a quota key"))
}

/// The records that rebuild the ACLs, credentials and quotas.
pub(crate) fn access_records(
    acls: &AclSet,
    credentials: OrdMap<(String, ScramMechanism), ScramCredential>,
    quotas: QuotaSet,
) -> impl Iterator<Item = MetadataRecord> + use<> {
    let acls: Vec<_> = acls.iter().map(|acl| acl_record(&acl)).collect();
    let credentials = credentials
        .into_iter()
        .map(|((user, mechanism), credential)| credential_record(&user, mechanism, Some(&credential)));
    let quotas = quotas.into_iter().flat_map(|(entity, values)| {
        values
            .into_iter()
            .map(move |(key, value)| quota_record(&entity, key, Some(value)))
    });
    acls.into_iter().chain(credentials).chain(quotas)
}

/// Whether the cluster relies on ACLs for the `anonymous` principal, rather than on private ports, to recognize nodes.
pub fn has_node_address_acls(image: &ClusterImage, anonymous: &Principal) -> bool {
    let cluster = AclResource {
        resource_type: ResourceType::Cluster,
        name: CLUSTER,
    };
    image
        .acls
        .allows_from_some_host(anonymous, Operation::ClusterAction, cluster)
        && image.brokers.values().any(|broker| has_shared_listener(broker))
}

/// Whether the broker serves nodes on one of its client listeners.
fn has_shared_listener(broker: &BrokerRegistration) -> bool {
    let address = broker.internal_address.replace(['[', ']'], "");
    let mut endpoints = broker.endpoints.iter();
    endpoints.any(|endpoint| format!("{}:{}", endpoint.host, endpoint.port) == address)
}
