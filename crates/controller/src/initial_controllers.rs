//! The voters of a new quorum, as given to `ottla format --standalone` or `--initial-controllers`. They stand in for
//! `controller.quorum.voters` on a controller that has none.
//!
//! The file has the line `version=1`, and then one `id@host:port` per line.

use std::io;
use std::path::Path;

use protocol::BrokerId;

/// The name of the file, in the metadata log's directory, that lists the initial voters.
pub const FILE_NAME: &str = "initial-controllers";
const VERSION: &str = "version=1";

/// Stores each voter's id and `host:port` in the directory of the metadata log.
pub fn store(dir: &Path, voters: &[(BrokerId, String)]) -> io::Result<()> {
    write(&dir.join(FILE_NAME), voters)
}

pub(crate) fn write(path: &Path, voters: &[(BrokerId, String)]) -> io::Result<()> {
    let mut lines = vec![VERSION.to_owned()];
    lines.extend(voters.iter().map(|(id, address)| format!("{id}@{address}")));
    storage::write_atomically(path, (lines.join("\n") + "\n").as_bytes())
}

/// Reads the voters. There are none if the file is missing. This blocks on file I/O.
pub(crate) fn load(dir: &Path) -> io::Result<Vec<(BrokerId, String)>> {
    let path = dir.join(FILE_NAME);
    let Some(bytes) = storage::read_if_present(&path)? else {
        return Ok(Vec::new());
    };
    parse(&bytes).ok_or_else(|| {
        let message = format!(
            "{} is damaged; remove it and set controller.quorum.voters",
            path.display()
        );
        io::Error::new(io::ErrorKind::InvalidData, message)
    })
}

pub(crate) fn parse(bytes: &[u8]) -> Option<Vec<(BrokerId, String)>> {
    let mut lines = str::from_utf8(bytes).ok()?.lines();
    lines.next().filter(|line| *line == VERSION)?;
    let voter = |line: &str| {
        let (id, address) = line.split_once('@')?;
        Some((BrokerId(id.parse().ok()?), address.to_owned()))
    };
    lines.map(voter).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn voters_round_trip_and_corruption_is_an_error() {
        let dir = tempfile::tempdir().expect("temp dir");
        assert_eq!(load(dir.path()).expect("no file"), []);
        let voters = [
            (BrokerId(1), "a:1".to_owned()),
            (BrokerId(2), "[::1]:2".to_owned()),
        ];
        store(dir.path(), &voters).expect("written");
        assert_eq!(load(dir.path()).expect("whole"), voters);
        for damaged in ["", "version=2\n1@a:1\n", "version=1\na:1\n"] {
            std::fs::write(dir.path().join(FILE_NAME), damaged).expect("written");
            load(dir.path()).expect_err(damaged);
        }
    }
}
