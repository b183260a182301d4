//! Finds the class and the cause of the library's errors.

use object_store::Error;

use super::StoreErrorKind;
use super::rate_limit::has_rate_limit_code;

/// Marks the error of a store that could not be opened.
pub(super) const UNOPENED: &str = "unopened";

/// An error with its root cause, which the library's own message leaves out. URLs lose their queries, which may hold
/// a signature or an identity token.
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
    let words = text.split(' ').map(|word| match word.split_once('?') {
        Some((url, _)) if url.contains("://") => url,
        _ => word,
    });
    words.collect::<Vec<_>>().join(" ")
}

/// Returns an error's class and its cause. Listings and bulk deletions report every HTTP status as a generic error.
pub(super) fn classify(error: &Error, is_read: bool) -> (StoreErrorKind, String) {
    if let Error::Generic {
        store: UNOPENED,
        source,
    } = error
    {
        return (StoreErrorKind::Unopened, source.to_string());
    }
    let text = with_cause(error);
    let mentions = |words: &[&str]| words.iter().any(|word| text.contains(word));
    if mentions(&["NoSuchBucket", "ContainerNotFound"]) {
        return (StoreErrorKind::NoBucket, "the bucket does not exist".to_owned());
    }
    let is_denied = matches!(
        error,
        Error::PermissionDenied { .. } | Error::Unauthenticated { .. }
    );
    if is_denied
        || mentions(&[
            "403 Forbidden",
            "401 Unauthorized",
            "Permission denied",
            "Read-only file system",
            "ExpiredToken",
        ])
    {
        // The rest of the response repeats the request, including the access key id.
        let code = text
            .split_once("<Code>")
            .and_then(|(_, rest)| rest.split_once("</Code>"));
        let code = code.map_or_else(String::new, |(code, _)| format!(" ({code})"));
        return (StoreErrorKind::Denied, format!("access is denied{code}"));
    }
    if is_read && matches!(error, Error::NotFound { .. }) {
        return (StoreErrorKind::Missing, "the object does not exist".to_owned());
    }
    if is_read
        && mentions(&[
            "416 Range Not Satisfiable",
            "416 Requested Range",
            "Requested range was invalid",
        ])
    {
        return (StoreErrorKind::Damaged, "the object is too short".to_owned());
    }
    if mentions(&["429 Too Many Requests"]) || has_rate_limit_code(&text) {
        return (StoreErrorKind::RateLimited, text);
    }
    if mentions(&["invalid peer certificate"]) {
        return (StoreErrorKind::Untrusted, text);
    }
    (StoreErrorKind::Unavailable, text)
}
