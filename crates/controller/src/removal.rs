//! Persists that a controller was removed from its quorum or left out of a quorum recovery. Otherwise several removed
//! controllers could elect a leader among themselves while no current member is reachable.

use std::io;
use std::path::Path;

/// The name of the marker file, in the metadata log's directory, that records this controller's removal from the
/// quorum.
const FILE_NAME: &str = "removed-from-quorum";

/// Loads the stored reason why this controller was removed from the quorum; `None` if it was not. Blocking.
pub(crate) fn load(dir: &Path) -> io::Result<Option<String>> {
    let text = storage::read_verifiable(&dir.join(FILE_NAME))?;
    Ok(text.map(|text| String::from_utf8_lossy(&text).trim_end().to_owned()))
}

/// Durably stores the reason why this controller was removed from the quorum, or clears it if `why` is `None`.
/// Blocking.
pub(crate) fn remember(dir: &Path, why: Option<&str>) -> io::Result<()> {
    let path = dir.join(FILE_NAME);
    if let Some(why) = why {
        return storage::write_atomically(&path, format!("{why}\n").as_bytes());
    }
    match std::fs::remove_file(&path) {
        Err(error) if error.kind() != io::ErrorKind::NotFound => Err(error),
        _ => storage::sync_dir(dir),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn removal_is_persisted_until_it_is_cleared() {
        let dir = tempfile::tempdir().expect("temp dir");
        assert_eq!(load(dir.path()).expect("read"), None);
        for why in ["102 says so", "103 says so"] {
            remember(dir.path(), Some(why)).expect("written");
            assert_eq!(load(dir.path()).expect("read").as_deref(), Some(why));
        }
        remember(dir.path(), None).expect("removed");
        remember(dir.path(), None).expect("nothing to remove");
        assert_eq!(load(dir.path()).expect("read"), None);
    }
}
