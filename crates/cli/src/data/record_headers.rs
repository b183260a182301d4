//! Reads a consumed record's headers. The `rdkafka` crate panics on a name that is not UTF-8, and has no safe way to get its
//! bytes. Such a header is left out, so that one record cannot stop a consumer group.

use std::cell::Cell;
use std::panic::{self, AssertUnwindSafe};
use std::sync::Once;

use rdkafka::message::{Header, Headers};

use crate::printable::eprint_line;

thread_local! {
    /// Whether this thread is reading a header, and so expects a panic.
    static IS_READING: Cell<bool> = const { Cell::new(false) };
}

/// Returns the headers whose names are UTF-8. It warns the first time that it leaves one out.
pub(super) fn readable_headers<H: Headers>(headers: Option<&H>) -> impl Iterator<Item = Header<'_, &[u8]>> {
    headers
        .into_iter()
        .flat_map(|headers| (0..headers.count()).filter_map(move |index| read(headers, index)))
}

fn read(headers: &impl Headers, index: usize) -> Option<Header<'_, &[u8]>> {
    static HOOK: Once = Once::new();
    static WARNING: Once = Once::new();
    HOOK.call_once(|| {
        let previous = panic::take_hook();
        panic::set_hook(Box::new(move |panic| {
            if !IS_READING.get() {
                previous(panic);
            }
        }));
    });
    IS_READING.set(true);
    let header = panic::catch_unwind(AssertUnwindSafe(|| headers.try_get(index)));
    IS_READING.set(false);
    header.unwrap_or_else(|_| {
        WARNING.call_once(|| {
            eprint_line!("ottla: headers whose names are not UTF-8 are left out");
        });
        None
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Headers that behave like those of the `rdkafka` crate.
    struct RawHeaders(&'static [&'static [u8]]);

    impl Headers for RawHeaders {
        fn count(&self) -> usize {
            self.0.len()
        }

        fn try_get(&self, index: usize) -> Option<Header<'_, &[u8]>> {
            let key = std::str::from_utf8(self.0.get(index)?).unwrap();
            Some(Header { key, value: None })
        }
    }

    #[test]
    fn only_a_header_with_an_invalid_name_is_left_out() {
        let headers = RawHeaders(&[b"a", b"caf\xe9", b"b"]);
        let names: Vec<_> = readable_headers(Some(&headers))
            .map(|header| header.key)
            .collect();
        assert_eq!(names, ["a", "b"]);
    }
}
