//! Finds the class and the cause of the library's errors, and the remedy for each cause that a service names.
//!
//! A cause has the service's status, code and message. It leaves out the rest of a response, which repeats the request and
//! its session token.

use object_store::{Error, RetryError};
use transport::http_client::{OAuthError, SendError, quote_service};

use super::StoreErrorKind::{self, Denied, NoBucket, Unauthenticated, Unavailable, Unopened};
use super::rate_limit::has_rate_limit_code;
use super::settings::CA_FILE;

/// Marks the error of a store that could not be opened.
pub(super) const UNOPENED: &str = "unopened";
const DENIED: &str = "access is denied";
const HAS_STATUS: &str = "the response has status";
const REDIRECT_REMEDY: &str =
    "Set ottla.tier.region and ottla.tier.endpoint to the bucket's own, because redirects are not followed";
/// A longer word of a response is hidden. Requests carry no key, but tokens and signatures, all of which are longer.
const MAX_WORD_BYTES: usize = 40;

/// The codes of S3, Google, Azure and their token services that need a remedy of their own, or a class that their status lacks.
const KNOWN_CODES: [(&[&str], StoreErrorKind, &str); 11] = [
    (
        &["RequestTimeTooSkewed", "RequestExpired"],
        Unauthenticated,
        "This broker's clock differs from the store's. Synchronize the clocks (NTP)",
    ),
    (
        &[
            "ExpiredToken",
            "ExpiredTokenException",
            "TokenRefreshRequired",
            "InvalidToken",
        ],
        Unauthenticated,
        "Renew the token in ottla.tier.credentials.file, or that of the workload's identity",
    ),
    (
        &["InvalidAccessKeyId", "SignatureDoesNotMatch", "InvalidSecurity"],
        Unauthenticated,
        "Check the credentials in the ottla.tier keys: the store does not know this key, or has another secret for it",
    ),
    (
        // Azure has one code for all of these.
        &[
            "AuthenticationFailed",
            "InvalidAuthenticationInfo",
            "invalid_grant",
        ],
        Unauthenticated,
        "Check the credentials in the ottla.tier keys, whether they have expired, and this broker's clock",
    ),
    (
        &[
            "InvalidIdentityToken",
            "IDPRejectedClaim",
            "invalid_client",
            "unauthorized_client",
        ],
        Unauthenticated,
        "Check that the cloud's role or application exists, and trusts this workload's identity",
    ),
    (
        &[
            "PermanentRedirect",
            "TemporaryRedirect",
            "AuthorizationHeaderMalformed",
            "IllegalLocationConstraintException",
            "InvalidRegion",
        ],
        Unavailable,
        REDIRECT_REMEDY,
    ),
    (
        &["InvalidObjectState", "BlobArchived", "BlobBeingRehydrated"],
        Denied,
        "Restore the object from its archive class, and remove the lifecycle rule that has moved it there",
    ),
    (
        &[
            "BlobImmutableDueToPolicy",
            "BlobImmutableDueToLegalHold",
            "RetentionPolicyNotMet",
            "ObjectUnderActiveHold",
        ],
        Denied,
        "A retention policy or a hold protects the object. Wait for its end, or remove it",
    ),
    (
        &[
            "KMS.DisabledException",
            "KMS.NotFoundException",
            "KMS.KMSInvalidStateException",
            "KeyVaultEncryptionKeyNotFound",
        ],
        Unavailable,
        "Enable the bucket's encryption key, or correct ottla.tier.kms.key.id",
    ),
    (
        &[
            "XMinioStorageFull",
            "XMinioAdminBucketQuotaExceeded",
            "QuotaExceeded",
        ],
        Unavailable,
        "The store is full. Give it more space, or raise the bucket's quota",
    ),
    (
        &[
            "AccountProblem",
            "AllAccessDisabled",
            "AccountIsDisabled",
            "UserProjectAccountProblem",
        ],
        Unauthenticated,
        "The cloud has disabled the account. Check its billing, or ask the provider",
    ),
];

/// The remedy for the code that `cause` names, if it has one of its own.
pub(super) fn remedy_for(cause: &str) -> Option<&'static str> {
    if cause.contains("`external_account`") {
        return Some(
            "Files of workload identity federation are not supported. Use the pod's or instance's own identity, or \
             ottla.tier.service.account.file",
        );
    }
    if cause.starts_with(DENIED) && cause.contains("(os error ") {
        return Some(
            "Let the broker's user read and write the folder of ottla.tier.url, and mount it for writing",
        );
    }
    // A load balancer's redirect, such as one from `http:` to `https:`, has no code.
    if cause.starts_with(&format!("{HAS_STATUS} 30")) {
        return Some(REDIRECT_REMEDY);
    }
    known_code(cause).map(|(_, remedy)| remedy)
}

fn known_code(cause: &str) -> Option<(StoreErrorKind, &'static str)> {
    cause.split([' ', '(', ')', ':']).find_map(|word| {
        let &(_, kind, remedy) = KNOWN_CODES.iter().find(|(codes, ..)| codes.contains(&word))?;
        Some((kind, remedy))
    })
}

/// An error with its root cause, which the library's own message leaves out.
pub(super) fn with_cause(error: &dyn std::error::Error) -> String {
    let mut root = error;
    while let Some(source) = root.source() {
        root = source;
    }
    let (text, root) = (error.to_string(), root.to_string());
    let text = if text.contains(&root) {
        text
    } else {
        format!("{root} ({text})")
    };
    // A URL's query may hold a signature or an identity token.
    let words = text.split(' ').map(|word| match word.split_once('?') {
        Some((url, _)) if url.contains("://") => url,
        _ => word,
    });
    words.collect::<Vec<_>>().join(" ")
}

fn find_source<T: std::error::Error + 'static>(error: &Error) -> Option<&T> {
    let error: &(dyn std::error::Error + 'static) = error;
    std::iter::successors(Some(error), |&cause| cause.source()).find_map(|cause| cause.downcast_ref())
}

fn element<'a>(xml: &'a str, name: &str) -> Option<&'a str> {
    let (_, rest) = xml.split_once(&format!("<{name}>"))?;
    rest.split('<').next()
}

/// Quotes the code and the message of an error response.
fn quote_response(body: &str) -> String {
    let text = match (element(body, "Code"), OAuthError::parse(body.as_bytes(), &[])) {
        // Azure appends lines with the request's id and time.
        (Some(code), _) => match element(body, "Message").and_then(|message| message.lines().next()) {
            Some(message) => format!("{code} ({})", message.trim_end_matches('.')),
            None => code.to_owned(),
        },
        (None, Some(error)) => error.to_string(),
        (None, None) => body.to_owned(),
    };
    let words = text.split_whitespace();
    let words = words.map(|word| {
        // AWS names the role and the resource that a policy denies.
        let is_name = word
            .trim_start_matches("&quot;")
            .trim_start_matches('"')
            .starts_with("arn:");
        if word.len() > MAX_WORD_BYTES && !is_name {
            "[hidden]"
        } else {
            word
        }
    });
    quote_service(&words.collect::<Vec<_>>().join(" "), &[])
}

/// Returns an error's class and its cause.
pub(super) fn classify(error: &Error, is_read: bool) -> (StoreErrorKind, String) {
    if let Error::Generic {
        store: UNOPENED,
        source,
    } = error
    {
        return (Unopened, source.to_string());
    }
    if let Some(error) = find_source::<SendError>(error).filter(|error| error.is_tls()) {
        let (cause, remedy) = (error.to_string(), error.remedy("ottla.tier.endpoint", CA_FILE));
        return (StoreErrorKind::Untrusted, format!("{cause:.240}. {remedy}"));
    }
    let text = with_cause(error);
    let response = find_source::<RetryError>(error).and_then(|error| Some((error.status()?, error.body())));
    let cause = match response {
        Some((status, body)) => match quote_response(body.unwrap_or_default()) {
            quote if quote.is_empty() => format!("{HAS_STATUS} {status}"),
            quote => format!("{HAS_STATUS} {status}: {quote}"),
        },
        // The library drops this response of S3.
        None if text.contains("redirect without LOCATION") => {
            "the response is a PermanentRedirect".to_owned()
        }
        None if text.contains("<Code>") => quote_response(&text),
        None => text,
    };
    let is_missing = is_read && matches!(error, Error::NotFound { .. });
    classify_cause(
        response.map(|(status, _)| status.as_u16()),
        cause,
        is_read,
        is_missing,
    )
}

/// A folder has no `status`, and neither has the failure of one key in a bulk deletion.
fn classify_cause(
    status: Option<u16>,
    cause: String,
    is_read: bool,
    is_missing: bool,
) -> (StoreErrorKind, String) {
    let mentions = |words: &[&str]| words.iter().any(|word| cause.contains(word));
    if mentions(&["NoSuchBucket", "ContainerNotFound"]) {
        return (NoBucket, "the bucket does not exist".to_owned());
    }
    if let Some((kind, _)) = known_code(&cause) {
        return (kind, cause);
    }
    if matches!(status, Some(401 | 403))
        || mentions(&[
            "AccessDenied",
            "(code: 403)",
            "Permission denied",
            "Read-only file system",
        ])
    {
        return (Denied, format!("{DENIED}: {cause}"));
    }
    if is_missing {
        return (StoreErrorKind::Missing, "the object does not exist".to_owned());
    }
    if is_read && (status == Some(416) || mentions(&["Requested range was invalid"])) {
        return (StoreErrorKind::Damaged, "the object is too short".to_owned());
    }
    if status == Some(429) || has_rate_limit_code(&cause) {
        return (StoreErrorKind::RateLimited, cause);
    }
    (Unavailable, cause)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::store::StoreError;

    #[test]
    fn a_folder_that_denies_access_needs_no_credentials() {
        let (kind, cause) = classify_cause(None, "Permission denied (os error 13)".to_owned(), false, false);
        let message = StoreError::new(kind, "write", "key", cause).to_string();
        assert!(message.ends_with("and mount it for writing"), "{message}");
    }

    #[test]
    fn a_redirect_without_a_code_gets_the_remedy_for_redirects() {
        let cause = format!("{HAS_STATUS} 308 Permanent Redirect");
        assert_eq!(remedy_for(&cause), Some(REDIRECT_REMEDY));
    }

    #[test]
    fn a_denial_keeps_the_role_and_the_resource() {
        let message = "User: arn:aws:sts::123456789012:assumed-role/brokers/session is not authorized to perform: \
                       s3:PutObject on resource: &quot;arn:aws:s3:::company-events/production/marker&quot;";
        let body = format!("<Error><Code>AccessDenied</Code><Message>{message}</Message></Error>");
        assert_eq!(quote_response(&body), format!("AccessDenied ({message})"));
    }

    #[test]
    fn an_error_has_the_services_code_and_its_remedy_and_no_token() {
        let token = "IQoJb3JpZ2luX2Vj".repeat(4);
        let xml = |code| {
            format!(
                "<Error><Code>{code}</Code><Message>Why.\nRequestId:1</Message><Token-0>hunter2</Token-0></Error>"
            )
        };
        let oauth = format!(r#"{{"error": "invalid_grant", "error_description": "Bad JWT {token}"}}"#);
        for (status, body, kind, expected) in [
            (
                403,
                xml("RequestTimeTooSkewed"),
                Unauthenticated,
                "RequestTimeTooSkewed (Why). This broker's clock",
            ),
            (
                403,
                xml("InvalidObjectState"),
                Denied,
                "InvalidObjectState (Why). Restore the object from its archive",
            ),
            (
                409,
                xml("BlobArchived"),
                Denied,
                "BlobArchived (Why). Restore the object from its archive",
            ),
            (
                400,
                xml("InvalidToken"),
                Unauthenticated,
                "InvalidToken (Why). Renew the token",
            ),
            (
                400,
                xml("AuthorizationHeaderMalformed"),
                Unavailable,
                "(Why). Set ottla.tier.region",
            ),
            (
                403,
                xml("AccessDenied"),
                Denied,
                "AccessDenied (Why). Check the credentials",
            ),
            (
                400,
                xml("SomethingNew"),
                Unavailable,
                "SomethingNew (Why). Check that the store",
            ),
            (
                503,
                xml("SlowDown"),
                StoreErrorKind::RateLimited,
                "SlowDown (Why). The store limits",
            ),
            (400, oauth, Unauthenticated, "invalid_grant (Bad JWT [hidden]"),
            (
                502,
                format!("no route for Bearer {token}"),
                Unavailable,
                "no route for Bearer [hidden]. Check",
            ),
        ] {
            let (found, cause) = classify_cause(Some(status), quote_response(&body), true, false);
            let message = StoreError::new(found, "read", "key", cause).to_string();
            assert_eq!(found, kind, "{message}");
            assert!(message.contains(expected), "{message}");
            assert!(
                !message.contains("hunter2") && !message.contains(&token),
                "{message}"
            );
        }
    }
}
