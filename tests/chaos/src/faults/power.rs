//! What a power failure leaves in a log directory.

use std::{fs, io, path::Path};

use anyhow::Context;
use protocol::batch::BatchHeader;

use crate::{acks_one::UNSYNCED, random::Random};

/// Makes the next start look like one after a reboot, and cuts the logs of the topic that does not sync at a random
/// byte above their recovery points.
pub(super) fn lose_page_cache(log_dir: &Path, random: &mut Random) -> anyhow::Result<()> {
    match fs::remove_file(log_dir.join("last-boot")) {
        Err(error) if error.kind() != io::ErrorKind::NotFound => return Err(error.into()),
        _ => {}
    }
    // The checksummed copy is written first, so it may be newer.
    let checkpoints = [
        "recovery-point-offset-checkpoint",
        "recovery-point-offset-checkpoint.checked",
        "checked-copies",
    ]
    .map(|name| text_of(&log_dir.join(name)))
    .concat();
    for entry in fs::read_dir(log_dir)? {
        let dir = entry?.path();
        let name = dir.file_name().unwrap_or_default().to_string_lossy();
        let Some((topic, partition)) = name.rsplit_once('-').filter(|_| name.starts_with(UNSYNCED)) else {
            continue;
        };
        let synced = highest_after(&checkpoints, &format!("{topic} {partition} ")).max(highest_after(
            &text_of(&dir.join("log-checkpoint")),
            "recovery-point ",
        ));
        if let Some(synced) = synced {
            cut_above(&dir, synced, random).with_context(|| format!("cannot cut {}", dir.display()))?;
        }
    }
    Ok(())
}

fn text_of(path: &Path) -> String {
    String::from_utf8_lossy(&fs::read(path).unwrap_or_default()).into_owned()
}

/// The highest number that directly follows `prefix` at the start of a line.
fn highest_after(text: &str, prefix: &str) -> Option<i64> {
    text.lines()
        .filter_map(|line| line.strip_prefix(prefix)?.split(' ').next()?.parse().ok())
        .max()
}

fn cut_above(dir: &Path, synced: i64, random: &mut Random) -> anyhow::Result<()> {
    let files = fs::read_dir(dir)?.filter_map(|entry| Some(entry.ok()?.path()));
    let Some(active) = files
        .filter(|path| path.extension().is_some_and(|found| found == "log"))
        .max()
    else {
        return Ok(());
    };
    let bytes = fs::read(&active)?;
    let mut kept = 0;
    while let Ok(header) = BatchHeader::parse(&bytes[kept..])
        && header.base_offset.get() < synced
    {
        kept = bytes.len().min(kept + header.size);
    }
    let length = random.between(kept as u64, bytes.len() as u64);
    Ok(fs::OpenOptions::new()
        .write(true)
        .open(&active)?
        .set_len(length)?)
}
