//! Tables with the latest row per key.
//!
//! A pass writes a row for each record with a key and a value. Its commit also has position deletes for every earlier row of
//! the keys that it has read, so each version has at most one row per key.

mod cache;
mod notices;
mod pass;

use std::time::Duration;

use futures::future::try_join_all;
use tokio::sync::Semaphore;
use tokio::time::Instant;

pub(crate) use self::cache::{KeyBudget, KeyCache};
pub(crate) use self::notices::{KeyHistory, PassFacts, report};
pub(crate) use self::pass::PassKeys;
use crate::directory::{ReadError, TableDirectory};
use crate::format::{DAY_MS, DataFileInfo, FileName};
use crate::plan;
use crate::removal::{self, TableFile, files};
use crate::version::{TableChange, TableVersion};

/// The number of delete files that are replaced at one time.
const CONCURRENT_FILES: usize = 8;
/// A smaller file keeps its removed rows until it is merged or a day old, which saves a commit.
const REWRITTEN_BYTES: i64 = 64 << 10;
/// The time after which rewritten files are committed, so that records can be added.
const REWRITE_TIME: Duration = Duration::from_secs(20);

/// What a pass does to a data file.
enum Outcome {
    Unchanged,
    /// It gets this delete file.
    Reduced(DataFileInfo),
    Emptied,
}

/// Removes `rows` from a file. Some of them may have been removed before.
async fn remove_rows(
    directory: TableDirectory<'_>,
    file: TableFile<'_>,
    rows: &[u32],
) -> Result<Outcome, ReadError> {
    let mut removed = file.removed_rows(directory).await?;
    for &row in rows {
        removed[row as usize] = true;
    }
    Ok(match removal::count(&removed) {
        count if count == file.removed_count() => Outcome::Unchanged,
        count if count == file.data.rows => Outcome::Emptied,
        _ => Outcome::Reduced(removal::upload_deletes(directory, &file.data.path, removed).await?),
    })
}

/// Makes the change of a pass remove the rows that its records have replaced, also among its own.
pub(crate) async fn remove_replaced_rows(
    directory: TableDirectory<'_>,
    base: &TableVersion,
    keys: &mut PassKeys,
    cache: &mut KeyCache,
    turns: &Semaphore,
    change: &mut TableChange,
) -> Result<(), ReadError> {
    let (records, mut affected) = (keys.take_records(), Vec::new());
    let sizes: Vec<_> = change.added.iter().map(|file| file.rows as usize).collect();
    let (read_keys, new_files) = removal::compute(directory, move || records.resolve(&sizes)).await?;
    for file in files(base) {
        affected.push((file, cache.find(directory, file.data, &read_keys, turns).await?));
    }
    drop(read_keys);
    for (data, rows) in change.added.iter().zip(new_files) {
        cache.insert(data, rows.keys);
        affected.push((TableFile { data, deletes: None }, rows.replaced));
    }
    affected.retain(|(_, rows)| !rows.is_empty());
    for group in affected.chunks(CONCURRENT_FILES) {
        let removals = try_join_all(
            group
                .iter()
                .map(|(file, rows)| remove_rows(directory, *file, rows)),
        );
        for (outcome, (file, _)) in removals.await?.into_iter().zip(group) {
            match outcome {
                Outcome::Unchanged => {}
                Outcome::Reduced(deletes) => change.added_deletes.push(deletes),
                Outcome::Emptied => _ = change.removed.insert(file.data.path.clone()),
            }
        }
    }
    change.added.retain(|file| !change.removed.remove(&file.path));
    change.is_overwrite = !change.removed.is_empty() || !change.added_deletes.is_empty();
    Ok(())
}

/// Merges small files, and rewrites those that have lost half of their rows. So the files have at most two rows per key, and
/// a rewrite copies no more rows than it drops. Once a day, a file is also rewritten for any removed row, so that its value leaves
/// the store.
pub(crate) async fn compact(
    directory: TableDirectory<'_>,
    version: &TableVersion,
    turns: &Semaphore,
) -> Result<Option<TableChange>, ReadError> {
    let (now_ms, mut progress) = (directory.host.cluster_ms(), version.progress.clone());
    let history = progress.key_history();
    if now_ms.abs_diff(history.rewrite_ms) >= DAY_MS.unsigned_abs() {
        (history.rewrite_ms, history.rewrite_sequence) = (now_ms, directory.pointer.sequence);
    }
    let last_old = history.rewrite_sequence;
    let small = plan::merge(&version.open).unwrap_or_default();
    let (merged, mut sparse): (Vec<_>, Vec<_>) = files(version)
        .into_iter()
        .partition(|file| small.contains(&file.data));
    sparse.retain(|file| {
        let is_old = FileName::parse(&file.data.path).is_some_and(|name| name.sequence <= last_old);
        (is_old && file.deletes.is_some())
            || (file.data.bytes >= REWRITTEN_BYTES && 2 * file.removed_count() >= file.data.rows)
    });
    let mut groups = vec![&merged[..]];
    groups.extend(sparse.chunks(1));
    groups.retain(|group| !group.is_empty());
    if groups.is_empty() {
        return Ok(None);
    }
    let _turn = turns.acquire().await;
    let (began, mut change) = (Instant::now(), TableChange::default());
    for group in groups {
        let mut sources = Vec::new();
        for file in group {
            sources.push(file.read(directory).await?);
        }
        removal::rewrite(directory, sources, &mut change).await?;
        if began.elapsed() >= REWRITE_TIME {
            break;
        }
    }
    change.progress = Some(progress);
    Ok(Some(change))
}
