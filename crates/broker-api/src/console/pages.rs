//! The console's static files, embedded in the binary.

use std::io::Write;
use std::sync::LazyLock;

use axum::extract::Path;
use axum::http::{HeaderMap, HeaderValue, StatusCode, header};
use axum::response::{IntoResponse, Response};
use flate2::Compression;
use flate2::write::GzEncoder;

/// One file of `console/dist`.
struct ConsoleFile {
    /// The URL path without its leading slash. Empty for the index page.
    path: &'static str,
    media_type: &'static str,
    caching: CachePolicy,
    content: &'static [u8],
}

/// How long a browser may cache a file.
#[derive(Clone, Copy)]
enum CachePolicy {
    /// The file's name changes with its content, so it can be cached indefinitely.
    Forever,
    Revalidate,
}

static FILES: &[ConsoleFile] = include!("../../../../console/dist/files.rs");

/// The gzipped files, built on first use.
static COMPRESSED: LazyLock<Vec<Vec<u8>>> =
    LazyLock::new(|| FILES.iter().map(|file| gzip(file.content)).collect());

fn gzip(content: &[u8]) -> Vec<u8> {
    let mut encoder = GzEncoder::new(Vec::new(), Compression::best());
    let written = encoder.write_all(content).and_then(|()| encoder.finish());
    written.expect("writing to memory does not fail")
}

/// Handles `GET /` by serving the console's index page.
pub(super) async fn first(headers: HeaderMap) -> Response {
    response("", &headers)
}

/// Handles `GET /console/…` by serving one of the console's static files.
pub(super) async fn file(Path(name): Path<String>, headers: HeaderMap) -> Response {
    response(&format!("console/{name}"), &headers)
}

fn response(path: &str, headers: &HeaderMap) -> Response {
    let Some(at) = FILES.iter().position(|file| file.path == path) else {
        return (StatusCode::NOT_FOUND, "this broker's console has no such file\n").into_response();
    };
    let file = &FILES[at];
    let caching = match file.caching {
        CachePolicy::Forever => "public, max-age=31536000, immutable",
        CachePolicy::Revalidate => "no-cache",
    };
    let headers_of_all = [
        (header::CONTENT_TYPE, HeaderValue::from_static(file.media_type)),
        (header::CACHE_CONTROL, HeaderValue::from_static(caching)),
        (header::VARY, HeaderValue::from_static("accept-encoding")),
    ];
    if takes_gzip(headers) {
        let encoding = [(header::CONTENT_ENCODING, HeaderValue::from_static("gzip"))];
        return (headers_of_all, encoding, COMPRESSED[at].as_slice()).into_response();
    }
    (headers_of_all, file.content).into_response()
}

fn takes_gzip(headers: &HeaderMap) -> bool {
    let taken = headers.get_all(header::ACCEPT_ENCODING).into_iter();
    let taken = taken
        .filter_map(|value| value.to_str().ok())
        .flat_map(|value| value.split(','));
    taken
        .map(str::trim)
        .any(|coding| coding == "gzip" || coding.starts_with("gzip;") && !coding.ends_with("q=0"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_index_page_and_all_files_it_references_exist() {
        let page = FILES.iter().find(|file| file.path.is_empty()).expect("a page");
        let page = std::str::from_utf8(page.content).expect("text");
        let named = page
            .split('"')
            .filter_map(|part| part.strip_prefix("./").or(Some(part)));
        let named: Vec<&str> = named.filter(|part| part.starts_with("console/")).collect();
        assert!(!named.is_empty(), "{page}");
        for path in named {
            assert!(FILES.iter().any(|file| file.path == path), "{path}");
        }
    }

    #[test]
    fn files_are_compressed_if_the_client_accepts_gzip() {
        let requested = |encodings: &'static str| {
            let mut headers = HeaderMap::new();
            headers.insert(header::ACCEPT_ENCODING, HeaderValue::from_static(encodings));
            takes_gzip(&headers)
        };
        assert!(requested("gzip, deflate, br") && requested("br;q=1.0, gzip;q=0.8"));
        assert!(!requested("identity") && !requested("gzip;q=0") && !takes_gzip(&HeaderMap::new()));
    }
}
