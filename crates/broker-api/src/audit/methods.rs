//! How each gRPC method is audited. The rules of `Admin` are a column of its routes, and those of `Records` are here.

use prost_reflect::MethodDescriptor;
use serde_json::Value;

use crate::admin::AUDIT_RULES;
use crate::reflection::DESCRIPTORS;
use broker::audit::{AuditedOperation, Fields, Interface};

/// Whether the calls of a method get an event, and what it shows.
#[derive(Clone, Copy, Debug)]
pub(crate) struct AuditRule {
    operation: Option<AuditedOperation>,
    is_console_only: bool,
    pub(super) shows_response: bool,
    variant: Option<(&'static str, bool, AuditedOperation)>,
    progress_field: Option<&'static str>,
}

/// The rule of a method that changes nothing and returns no records.
pub(crate) const NO_EVENT: AuditRule = AuditRule {
    operation: None,
    is_console_only: false,
    shows_response: false,
    variant: None,
    progress_field: None,
};

/// The rule of a method whose calls get an event, unless they are dry runs.
pub(crate) const fn event(operation: AuditedOperation) -> AuditRule {
    AuditRule {
        operation: Some(operation),
        ..NO_EVENT
    }
}

impl AuditRule {
    /// Adds the response to the event, because only it tells what has changed.
    pub(crate) const fn with_response(mut self) -> Self {
        self.shows_response = true;
        self
    }

    /// Makes it another operation if the request's `flag` has this `value`.
    pub(crate) const fn or_if(mut self, flag: &'static str, value: bool, other: AuditedOperation) -> Self {
        self.variant = Some((flag, value, other));
        self
    }

    /// Gives no event to a request with this field, which only asks for the progress of an earlier one.
    pub(crate) const fn unless_present(mut self, field: &'static str) -> Self {
        self.progress_field = Some(field);
        self
    }

    /// Gives no event to the calls of applications.
    const fn only_in_console(mut self) -> Self {
        self.is_console_only = true;
        self
    }

    /// The operation, or `None` if the method is not audited on this interface.
    pub(super) fn operation(self, interface: Interface) -> Option<AuditedOperation> {
        self.operation
            .filter(|_| !self.is_console_only || interface == Interface::Console)
    }

    /// The operation that replaces the method's own for this request.
    pub(super) fn variant(self, request: &Fields) -> Option<AuditedOperation> {
        let (flag, value, operation) = self.variant?;
        (request.get(flag)?.as_bool()? == value).then_some(operation)
    }

    /// Whether a request is a dry run, or only asks for progress.
    pub(super) fn changes_nothing(self, request: &Fields) -> bool {
        let request = request
            .get("redrive")
            .and_then(Value::as_object)
            .unwrap_or(request);
        let flag = |name: &str| request.get(name).and_then(Value::as_bool);
        flag("validate_only") == Some(true)
            || flag("execute") == Some(false)
            || self
                .progress_field
                .is_some_and(|field| request.contains_key(field))
    }
}

/// The methods of the services that clients call.
pub(super) fn all() -> impl Iterator<Item = MethodDescriptor> {
    DESCRIPTORS
        .services()
        .filter(|service| matches!(service.name(), "Admin" | "Records"))
        .flat_map(|service| service.methods().collect::<Vec<_>>())
}

/// The rule of a method of `Records` or `Admin`.
pub(super) fn rule_of(method: &str) -> AuditRule {
    use AuditedOperation::{
        CommitOffsets, FetchRecords, ProduceRecords, RedriveDeadLetters, ResendRecord, SearchRecords,
    };
    match method {
        "Produce" | "ProduceMany" => event(ProduceRecords).only_in_console().with_response(),
        "Fetch" => event(FetchRecords).only_in_console(),
        "Search" | "Find" => event(SearchRecords).only_in_console(),
        "Commit" => event(CommitOffsets),
        "Resend" => event(ResendRecord).with_response(),
        "DiscardDeadLetters" => event(AuditedOperation::DiscardDeadLetters).with_response(),
        "Redrive" | "RedriveWithOptions" => event(RedriveDeadLetters).with_response(),
        _ => AUDIT_RULES
            .iter()
            .find(|(request, _)| request.strip_suffix("Request") == Some(method))
            .map_or(NO_EVENT, |&(_, rule)| rule),
    }
}

#[cfg(test)]
mod tests {
    use prost_reflect::prost_types::method_options::IdempotencyLevel;

    use super::*;

    /// They open or check replicas, and are therefore not marked as free of side effects.
    const CHECKS: [&str; 2] = ["CheckDeletedReplicas", "VerifyReplica"];

    #[test]
    fn every_method_with_side_effects_or_streamed_records_is_audited() {
        assert!(all().count() > 80);
        for method in all() {
            let name = method.name();
            let options = method.method_descriptor_proto().options.as_ref();
            let only_reads =
                options.is_some_and(|options| options.idempotency_level() == IdempotencyLevel::NoSideEffects);
            let needs_event = method.is_server_streaming() || !(only_reads || CHECKS.contains(&name));
            let rule = rule_of(name);
            assert_eq!(
                rule.operation(Interface::Console).is_some(),
                needs_event,
                "{name}"
            );
            if method.parent_service().name() == "Admin" {
                assert_eq!(rule.operation(Interface::Grpc).is_some(), needs_event, "{name}");
                // `route!` derives the method's name from that of its request.
                assert_eq!(method.input().name(), format!("{name}Request"));
            }
        }
    }

    #[test]
    fn the_fields_that_rules_name_exist() {
        for method in all() {
            let rule = rule_of(method.name());
            for field in rule
                .variant
                .map(|(flag, ..)| flag)
                .into_iter()
                .chain(rule.progress_field)
            {
                assert!(method.input().get_field_by_name(field).is_some(), "{field}");
            }
        }
    }

    #[test]
    fn all_other_services_are_known_to_be_for_nodes() {
        let known =
            "Admin Records AppliedMetadata BrokerSession Controller Node Raft Relay Repair Replication Rest";
        for service in DESCRIPTORS.services() {
            let name = service.name();
            assert!(
                known.split(' ').any(|known| known == name),
                "audit {name} if clients call it"
            );
        }
    }
}
