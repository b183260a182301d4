//! The pure decisions about which files share a manifest.
//!
//! The entries of a rewritten manifest join the open ones and are sealed again, so nearly all sealed manifests are full.

use crate::format::{DAY_MS, EntryStatus, ManifestEntry, ManifestFile};
use crate::version::{Layout, TableVersion};

/// The number of files in a full sealed manifest. The open one keeps at most twice as many.
const SEALED_FILES: usize = 100;
/// The number of files from before yesterday at which they are sealed, so that a query of recent rows skips their entries.
const PAST_FILES: usize = 16;
/// The most sealed manifests that one step of maintenance reads or rewrites.
pub(crate) const MANIFESTS_PER_STEP: usize = 8;

fn is_past(entry: &ManifestEntry, now_ms: i64) -> bool {
    let yesterday_ms = (now_ms / DAY_MS - 1) * DAY_MS;
    entry.status != EntryStatus::Deleted && entry.file.newest_ms().is_some_and(|ms| ms < yesterday_ms)
}

fn has_many_past(open: &[ManifestEntry], layout: Layout, now_ms: i64) -> bool {
    layout == Layout::Daily && open.iter().filter(|entry| is_past(entry, now_ms)).count() >= PAST_FILES
}

fn is_too_long(open: &[ManifestEntry], layout: Layout) -> bool {
    let mut live = open.iter().filter(|entry| entry.status != EntryStatus::Deleted);
    layout != Layout::Latest && live.nth(2 * SEALED_FILES).is_some()
}

/// If the manifests need a commit of their own, returns the sealed ones that it should rewrite.
pub(crate) fn due(version: &TableVersion, now_ms: i64) -> Option<Vec<&ManifestFile>> {
    let (open, layout, sealed) = (&version.open, version.layout, version.sealed.iter());
    let is_short = |manifest: &&ManifestFile| manifest.live_files() < SEALED_FILES;
    // Sealing leaves up to two short manifests, one for each partition spec.
    let joins = sealed.clone().filter(is_short).count() > 2;
    let chosen = sealed.filter(|manifest| (joins && is_short(manifest)) || version.is_outdated(manifest));
    let chosen: Vec<_> = chosen.take(MANIFESTS_PER_STEP).collect();
    (!chosen.is_empty() || is_too_long(open, layout) || has_many_past(open, layout, now_ms)).then_some(chosen)
}

/// Takes the entries of new sealed manifests out of `open`. Those of removed files stay, so the next snapshot drops them.
pub(crate) fn take(open: &mut Vec<ManifestEntry>, layout: Layout, now_ms: i64) -> Vec<Vec<ManifestEntry>> {
    let mut sealed = Vec::new();
    if has_many_past(open, layout, now_ms) {
        let mut past: Vec<_> = open.extract_if(.., |entry| is_past(entry, now_ms)).collect();
        past.sort_by_key(|entry| entry.file.day());
        let specs = past.chunk_by(|a, b| a.file.day().is_some() == b.file.day().is_some());
        sealed.extend(
            specs
                .flat_map(|spec| spec.chunks(SEALED_FILES))
                .map(<[_]>::to_vec),
        );
    }
    while is_too_long(open, layout) {
        let has_spec = |entry: &ManifestEntry, is_daily: bool| {
            entry.status != EntryStatus::Deleted
                && is_daily == (layout == Layout::Daily && entry.file.day().is_some())
        };
        // One of the two specs has enough files for a full manifest.
        let is_daily = open
            .iter()
            .filter(|entry| has_spec(entry, true))
            .nth(SEALED_FILES)
            .is_some();
        let oldest = open.extract_if(.., |entry| has_spec(entry, is_daily));
        sealed.push(oldest.take(SEALED_FILES).collect());
    }
    sealed
}
