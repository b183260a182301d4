//! The files that this process reloads while it runs. If it rejects a changed one, it keeps the earlier contents, but only
//! until it restarts. So the check before a restart must know of them.

use std::collections::BTreeSet;
use std::sync::Arc;

use parking_lot::Mutex;

type Check = Arc<dyn Fn() -> Option<String> + Send + Sync>;

static CHECKS: Mutex<Vec<Check>> = Mutex::new(Vec::new());

/// Includes the files of `owner` in this process's description for as long as it exists. `reload` reads them again, and
/// returns why they are rejected, with the file's name. It may block.
pub fn report_rejected_files<T: Send + Sync + 'static>(
    owner: &Arc<T>,
    reload: impl Fn(&T) -> Option<String> + Send + Sync + 'static,
) {
    let owner = Arc::downgrade(owner);
    CHECKS.lock().push(Arc::new(move || reload(&*owner.upgrade()?)));
}

/// Reloads all files, because the caller may have changed one a moment ago. Several listeners may share a file.
pub(crate) fn current() -> Vec<String> {
    let checks = CHECKS.lock().clone();
    let reasons: BTreeSet<String> = checks.iter().filter_map(|check| check()).collect();
    reasons.into_iter().collect()
}
