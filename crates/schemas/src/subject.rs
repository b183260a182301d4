//! Subject names. `:.name:subject` is a subject in the context `.name`, and `:.name:` is that context itself.

use crate::limits::SUBJECT_BYTES;
use crate::{RegistryError, RegistryErrorCode};

/// The context of subjects that name none.
pub const DEFAULT_CONTEXT: &str = ".";

/// Splits a subject into its context and its name within that context.
pub fn split(subject: &str) -> (&str, &str) {
    match subject.strip_prefix(':').filter(|rest| rest.starts_with('.')) {
        Some(rest) => rest.split_once(':').unwrap_or((rest, "")),
        None => (DEFAULT_CONTEXT, subject),
    }
}

/// The stored form of a subject, in which the default context is left out.
pub fn qualify(context: &str, name: &str) -> String {
    if context == DEFAULT_CONTEXT {
        name.to_owned()
    } else {
        format!(":{context}:{name}")
    }
}

/// The stored form of a subject that a client wrote.
pub fn canonical(subject: &str) -> String {
    let (context, name) = split(subject);
    qualify(context, name)
}

/// The subject that a reference of a schema in `context` means. It is in the same context unless it names another.
pub fn of_reference(context: &str, subject: &str) -> String {
    if subject.starts_with(":.") {
        canonical(subject)
    } else {
        qualify(context, subject)
    }
}

/// The name of the topic resource whose ACLs apply to a subject.
pub fn acl_resource(subject: &str) -> &str {
    let topic = subject
        .strip_suffix("-value")
        .or_else(|| subject.strip_suffix("-key"));
    topic.filter(|topic| !topic.is_empty()).unwrap_or(subject)
}

/// Validates a subject or a context before something is stored under it.
pub(crate) fn validate(subject: &str) -> Result<(), RegistryError> {
    let (context, name) = split(subject);
    let is_context_character =
        |character: char| character.is_ascii_alphanumeric() || "._-".contains(character);
    let reason = if subject.len() > SUBJECT_BYTES {
        format!("it has {} bytes, and the limit is {SUBJECT_BYTES}", subject.len())
    } else if subject.chars().any(char::is_control) {
        "it contains a control character".to_owned()
    } else if !context.chars().all(is_context_character) {
        "a context consists of letters, digits, '.', '_' and '-'".to_owned()
    } else if name.starts_with(":.") {
        "contexts cannot be nested".to_owned()
    } else if ["*", ".", "..", "__GLOBAL", "__EMPTY"].contains(&name) || name.starts_with(":*:") {
        "the name is reserved".to_owned()
    } else {
        return Ok(());
    };
    let shown: String = subject.chars().take(100).collect();
    let message = format!("The specified subject {shown:?} is not valid: {reason}.");
    Err(RegistryErrorCode::InvalidSubject.error(message))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_default_context_is_implicit() {
        assert_eq!(split("orders-value"), (".", "orders-value"));
        assert_eq!(split(":.eu:a:b"), (".eu", "a:b"));
        assert_eq!(canonical(":.:orders"), "orders");
        assert_eq!(canonical(":.eu"), ":.eu:");
        assert_eq!(of_reference(".eu", "money"), ":.eu:money");
        assert_eq!(of_reference(".eu", ":.:money"), "money");
    }

    #[test]
    fn key_and_value_subjects_share_the_acls_of_their_topic() {
        let subjects = ["a-key", "a-value", "a-key-value", "com.Order", ":.eu:a-value"];
        assert_eq!(
            subjects.map(acl_resource),
            ["a", "a", "a-key", "com.Order", ":.eu:a"]
        );
    }

    #[test]
    fn ambiguous_names_are_rejected() {
        for subject in ["a\nb", "*", "..", ":.a b:c", ":.a::.b:c", &"x".repeat(1001)] {
            assert!(validate(subject).is_err(), "{subject:?}");
        }
        assert_eq!(validate("google/type/é x.proto"), Ok(()));
    }
}
