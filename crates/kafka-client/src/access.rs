//! Reads ACLs, client quotas and the names of SCRAM users.

use kafka_protocol::messages::describe_acls_response::{AclDescription, DescribeAclsResource};
use kafka_protocol::messages::describe_client_quotas_response::EntryData;
use kafka_protocol::messages::{
    ApiKey, DescribeAclsRequest, DescribeClientQuotasRequest, DescribeUserScramCredentialsRequest,
};
use protocol::ErrorCode;
use security::Principal;
use security::acl::{AclBinding, Operation, PatternType, Permission, ResourceType};
use security::quota::{QuotaEntity, QuotaEntityName};
use security::scram::ScramMechanism;

use super::{ClientError, KafkaClient, MalformedResponse, error::sanitized};

/// The code that matches any value in an ACL filter.
const ANY: i8 = 1;
/// The most bytes of resource names in one list of ACLs. A response states a name once, but each binding has a copy.
const MAX_ACL_NAME_BYTES: usize = 128 << 20;

/// All ACLs of a cluster.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct AclListing {
    /// Whether the cluster has an authorizer. Without one, it has no ACLs and allows everything.
    pub has_authorizer: bool,
    /// The ACLs that Ottla can store.
    pub bindings: Vec<AclBinding>,
    /// Descriptions of the other ACLs.
    pub unsupported: Vec<String>,
}

/// The quotas of one entity.
#[derive(Clone, Debug, PartialEq)]
pub struct QuotaEntry {
    /// The user, client id or IP address.
    pub entity: QuotaEntity,
    /// Each quota's key and value.
    pub values: Vec<(String, f64)>,
}

/// A user that has SCRAM credentials. The Kafka protocol does not reveal the credentials themselves.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ScramUser {
    /// The user's name.
    pub name: String,
    /// The mechanisms for which the user has credentials.
    pub mechanisms: Vec<ScramMechanism>,
}

impl KafkaClient {
    /// Reads all ACLs.
    pub async fn acls(&self) -> Result<AclListing, ClientError> {
        let request = DescribeAclsRequest::default()
            .with_resource_type_filter(ANY)
            .with_resource_name_filter(None)
            .with_pattern_type_filter(ANY)
            .with_principal_filter(None)
            .with_host_filter(None)
            .with_operation(ANY)
            .with_permission_type(ANY);
        let response = self.retrying(|| self.call_any(&request)).await?;
        if response.body.error_code == ErrorCode::SecurityDisabled.code() {
            return Ok(AclListing::default());
        }
        ClientError::check(
            ApiKey::DescribeAcls,
            response.body.error_code,
            response.body.error_message.as_ref(),
        )?;
        response.parse(|response| acl_listing(&response.resources))
    }

    /// Reads all client quotas.
    pub async fn quotas(&self) -> Result<Vec<QuotaEntry>, ClientError> {
        let request = DescribeClientQuotasRequest::default();
        let response = self.retrying(|| self.call_any(&request)).await?;
        let body = &response.body;
        ClientError::check(
            ApiKey::DescribeClientQuotas,
            body.error_code,
            body.error_message.as_ref(),
        )?;
        response.parse(|response| response.entries.iter().flatten().map(quota_entry).collect())
    }

    /// Reads the names and mechanisms of all SCRAM users.
    pub async fn scram_users(&self) -> Result<Vec<ScramUser>, ClientError> {
        let api = ApiKey::DescribeUserScramCredentials;
        let request = DescribeUserScramCredentialsRequest::default().with_users(None);
        let response = self.retrying(|| self.call_any(&request)).await?.body;
        ClientError::check(api, response.error_code, response.error_message.as_ref())?;
        let users = response.results.iter().map(|user| {
            ClientError::check(api, user.error_code, user.error_message.as_ref())?;
            let credentials = user.credential_infos.iter();
            Ok(ScramUser {
                name: user.user.to_string(),
                mechanisms: credentials
                    .filter_map(|info| ScramMechanism::from_code(info.mechanism))
                    .collect(),
            })
        });
        users.collect()
    }
}

fn acl_listing(resources: &[DescribeAclsResource]) -> Result<AclListing, MalformedResponse> {
    let name_bytes = resources
        .iter()
        .map(|resource| resource.resource_name.len().saturating_mul(resource.acls.len()));
    if name_bytes.fold(0, usize::saturating_add) > MAX_ACL_NAME_BYTES {
        return Err(MalformedResponse::content(format_args!(
            "its ACLs have more than {MAX_ACL_NAME_BYTES} bytes of names"
        )));
    }
    let mut listing = AclListing {
        has_authorizer: true,
        ..AclListing::default()
    };
    for resource in resources {
        for acl in &resource.acls {
            match binding(resource, acl) {
                Some(binding) => listing.bindings.push(binding),
                None => listing.unsupported.push(sanitized(&format!(
                    "{} from {} on {} (resource type {}, operation {}, permission {})",
                    acl.principal,
                    acl.host,
                    resource.resource_name,
                    resource.resource_type,
                    acl.operation,
                    acl.permission_type
                ))),
            }
        }
    }
    Ok(listing)
}

fn binding(resource: &DescribeAclsResource, acl: &AclDescription) -> Option<AclBinding> {
    let binding = AclBinding {
        resource_type: ResourceType::from_code(resource.resource_type)?,
        pattern_type: PatternType::from_code(resource.pattern_type)?,
        resource_name: resource.resource_name.to_string(),
        principal: Principal::parse(&acl.principal).ok()?,
        host: acl.host.to_string(),
        operation: Operation::from_code(acl.operation)?,
        permission: Permission::from_code(acl.permission_type)?,
    };
    binding.check().is_ok().then_some(binding)
}

fn quota_entry(entry: &EntryData) -> Result<QuotaEntry, MalformedResponse> {
    let mut entity = QuotaEntity::default();
    for component in &entry.entity {
        let slot = match component.entity_type.as_str() {
            "user" => &mut entity.user,
            "client-id" => &mut entity.client_id,
            "ip" => &mut entity.ip,
            other => {
                return Err(MalformedResponse::content(format_args!(
                    "{other} is not a quota entity type"
                )));
            }
        };
        let name = component.entity_name.as_ref();
        *slot = Some(name.map_or(QuotaEntityName::Default, |name| {
            QuotaEntityName::Exactly(name.to_string())
        }));
    }
    let values = entry
        .values
        .iter()
        .map(|quota| (quota.key.to_string(), quota.value));
    Ok(QuotaEntry {
        entity,
        values: values.collect(),
    })
}
