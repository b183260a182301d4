//! The panic hook, which logs and counts every panic, and stops the node after an essential one.

use std::backtrace::{Backtrace, BacktraceStatus};
use std::panic::PanicHookInfo;
use std::time::Instant;

use parking_lot::Mutex;

use crate::history::{HISTORY, Impact, Panic};
use crate::scope;

/// A message may contain a whole request.
const MAX_MESSAGE_CHARS: usize = 500;

type StopNode = Box<dyn Fn(&Panic) + Send>;

/// It stays locked while the node stops, so that the threads of later panics wait there.
static STOP_NODE: Mutex<Option<StopNode>> = Mutex::new(None);

/// Installs the process's panic hook. After a panic in essential work, it calls `stop_node`, which must end the process.
///
/// That happens before the stack unwinds. The thread keeps its locks, so no other thread acts on half-changed state.
pub fn install(stop_node: impl Fn(&Panic) + Send + 'static) {
    *STOP_NODE.lock() = Some(Box::new(stop_node));
    std::panic::set_hook(Box::new(on_panic));
}

/// Records that the node has stopped. A task that panics because its runtime is shutting down then changes nothing.
pub fn on_node_stopped() {
    STOP_NODE.lock().take();
}

/// Stops the node if any work has panicked. Call it after a failed start, whose blocking jobs report a panic as an error.
pub fn stop_node_if_start_panicked() {
    let first = HISTORY.lock().first_survived();
    if let Some(panic) = first {
        stop_node(&Panic {
            task: "startup".to_owned(),
            ..panic
        });
    }
}

/// Stops the node because a panic that began elsewhere has reached the essential task `name`.
pub(crate) fn on_essential_unwound(name: &str) {
    stop_node(&Panic {
        task: name.to_owned(),
        work: String::new(),
        location: "another thread".to_owned(),
        message: "work that it depends on has panicked; the log has that message".to_owned(),
    });
}

fn stop_node(panic: &Panic) {
    if let Some(stop_node) = &*STOP_NODE.lock() {
        stop_node(panic);
    }
}

fn on_panic(info: &PanicHookInfo<'_>) {
    let location = info.location().map_or_default(ToString::to_string);
    let payload = info.payload();
    let message = payload.downcast_ref::<&str>().copied();
    let message = message.or_else(|| payload.downcast_ref::<String>().map(String::as_str));
    let message = message.unwrap_or("no message");
    let scope = scope::current();
    let panic = Panic {
        task: scope.name.to_owned(),
        work: scope::current_work(),
        location,
        message: message.chars().take(MAX_MESSAGE_CHARS).collect(),
    };
    // sled's own threads panic on damaged files and failed syncs. It only holds a cache.
    let Some(impact) = scope.impact.filter(|_| !panic.location.contains("/sled-0.")) else {
        tracing::warn!("{panic}");
        return;
    };
    let should_log = HISTORY.lock().add(&panic, impact, Instant::now());
    if should_log {
        let backtrace = Backtrace::capture();
        let backtrace = (backtrace.status() == BacktraceStatus::Captured).then(|| backtrace.to_string());
        tracing::error!(thread = std::thread::current().name(), backtrace, "{panic}");
    }
    if impact == Impact::Node {
        stop_node(&panic);
    }
}
