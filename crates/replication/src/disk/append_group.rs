//! Appends to several partitions that one disk thread runs together.

use std::sync::Arc;

use super::{DiskTask, DiskThreadPoolInner, ReadyTaskQueue, SerialExecutorInner, push_task, run};
use crate::hand_off::merge_hand_offs;

/// The maximum number of appends in a group. Larger requests are spread over several threads.
const APPENDS_MAX: usize = 256;

/// A serial executor whose first job is an append, and which is marked as scheduled but not yet queued in its pool.
pub(crate) struct ScheduledAppend {
    pub(super) pool: Arc<DiskThreadPoolInner>,
    pub(super) directory: usize,
    pub(super) executor: Arc<SerialExecutorInner>,
}

/// Appends to different partitions in one log directory. Directories never share a group, so that a slow disk does not
/// delay the appends to another.
pub(crate) struct AppendGroup {
    pool: Arc<DiskThreadPoolInner>,
    directory: usize,
    executors: Vec<Arc<SerialExecutorInner>>,
}

impl From<ScheduledAppend> for AppendGroup {
    fn from(append: ScheduledAppend) -> Self {
        Self {
            pool: append.pool,
            directory: append.directory,
            executors: vec![append.executor],
        }
    }
}

impl AppendGroup {
    /// Whether the append may join this group.
    pub(crate) fn accepts(&self, append: &ScheduledAppend) -> bool {
        self.directory == append.directory
            && Arc::ptr_eq(&self.pool, &append.pool)
            && self.executors.len() < APPENDS_MAX
    }

    pub(crate) fn add(&mut self, append: ScheduledAppend) {
        self.executors.push(append.executor);
    }

    /// Queues the group and wakes one thread, unless it can join a queued group. If the pool has been shut down, the
    /// appends are dropped instead, which tells their callers that they did not run.
    pub(crate) fn start(mut self) {
        let mut ready = self.pool.ready.lock();
        if ready.closed {
            drop(ready);
            for executor in self.executors {
                let jobs = std::mem::take(&mut executor.state.lock().jobs);
                drop(jobs);
            }
        } else if let Some(queued) = ready.joinable_group(self.directory, self.executors.len()) {
            queued.append(&mut self.executors);
        } else {
            let (directory, executors) = (self.directory, self.executors);
            push_task(ready, DiskTask::Appends { directory, executors });
        }
    }
}

impl ReadyTaskQueue {
    /// Returns a queued group of this log directory that has room for `appends` more.
    ///
    /// While threads are idle, a queued group waits only for a thread that has been woken but has no CPU yet. A second
    /// thread would compete with it for the CPU. If no thread is idle, groups stay apart so that they run in parallel.
    fn joinable_group(
        &mut self,
        directory: usize,
        appends: usize,
    ) -> Option<&mut Vec<Arc<SerialExecutorInner>>> {
        if self.idle.is_empty() {
            return None;
        }
        self.tasks.iter_mut().rev().find_map(|task| match task {
            DiskTask::Appends {
                directory: queued,
                executors,
            } if *queued == directory && executors.len() + appends <= APPENDS_MAX => Some(executors),
            _ => None,
        })
    }
}

impl DiskThreadPoolInner {
    /// Runs the first job of each executor. Later jobs may be slow, so an executor that has more goes back to the pool's
    /// queue.
    pub(super) fn run_appends(&self, mut executors: Vec<Arc<SerialExecutorInner>>) {
        if executors.len() == 1 {
            return self.take_turn(executors.swap_remove(0));
        }
        merge_hand_offs(|| {
            for executor in executors {
                let job = executor.state.lock().jobs.pop_front();
                job.into_iter().for_each(run);
                if !executor.release_if_empty() {
                    self.push_strand(executor);
                }
            }
        });
    }
}

#[cfg(test)]
mod tests {
    use std::collections::HashSet;
    use std::sync::mpsc;

    use parking_lot::Mutex;

    use super::*;
    use crate::disk::DiskThreadPool;

    #[test]
    fn appends_of_one_scope_share_a_thread() {
        let pool = DiskThreadPool::new("test-disk", 4, 16).unwrap();
        let (sender, events) = mpsc::channel();
        merge_hand_offs(|| {
            for _ in 0..50 {
                let sender = sender.clone();
                let append = move || sender.send(std::thread::current().id()).unwrap();
                pool.strand().submit_append(0, append).unwrap();
            }
            assert!(events.try_recv().is_err());
        });
        let threads: HashSet<_> = events.iter().take(50).collect();
        assert_eq!(threads.len(), 1);
        pool.shutdown();
    }

    #[test]
    fn appends_join_a_queued_group_of_their_directory_while_threads_are_idle() {
        // Without threads, the groups stay in the queue.
        let pool = Arc::new(DiskThreadPoolInner {
            ready: Mutex::default(),
            jobs_max: 16,
        });
        pool.ready.lock().idle = vec![std::thread::current(); 4];
        for (directory, appends) in [(0, 1), (1, 2), (0, 3), (0, APPENDS_MAX), (1, 1), (2, 1), (2, 1)] {
            let group = AppendGroup {
                pool: Arc::clone(&pool),
                directory,
                executors: (0..appends).map(|_| Arc::default()).collect(),
            };
            group.start();
        }
        let ready = pool.ready.lock();
        let queued = ready.tasks.iter().map(|task| match task {
            DiskTask::Appends { directory, executors } => (*directory, executors.len()),
            _ => panic!("only appends were queued"),
        });
        let expected = [(0, 4), (1, 3), (0, APPENDS_MAX), (2, 1), (2, 1)];
        assert_eq!(queued.collect::<Vec<_>>(), expected);
    }

    #[test]
    fn a_hung_directory_does_not_delay_another() {
        let pool = DiskThreadPool::new("test-disk", 2, 16).unwrap();
        let (release, released) = mpsc::channel::<()>();
        let (sender, done) = mpsc::channel();
        merge_hand_offs(|| {
            let hangs = move || _ = released.recv();
            pool.strand().submit_append(0, hangs).unwrap();
            for directory in [0, 1, 0, 1] {
                let sender = sender.clone();
                let append = move || _ = sender.send(directory);
                pool.strand().submit_append(directory, append).unwrap();
            }
        });
        assert_eq!(done.iter().take(2).collect::<Vec<_>>(), [1, 1]);
        drop(release);
        assert_eq!(done.iter().take(2).collect::<Vec<_>>(), [0, 0]);
        pool.shutdown();
    }

    #[tokio::test]
    async fn each_partition_keeps_its_order() {
        let pool = DiskThreadPool::new("test-disk", 4, 16).unwrap();
        let executors: Vec<_> = (0..3).map(|_| (pool.strand(), mpsc::channel())).collect();
        for request in 0..200 {
            merge_hand_offs(|| {
                for ((executor, (sender, _)), batch) in executors.iter().flat_map(|e| [(e, 0), (e, 1)]) {
                    let sender = sender.clone();
                    let append = move || _ = sender.send(2 * request + batch);
                    executor.submit_append(0, append).unwrap();
                }
            });
        }
        for (executor, (_, appended)) in executors {
            executor.run(|| ()).await.unwrap();
            assert!(appended.try_iter().eq(0..400));
        }
        pool.shutdown();
    }

    #[test]
    fn a_shutdown_inside_the_scope_drops_the_appends() {
        let pool = DiskThreadPool::new("test-disk", 1, 16).unwrap();
        let (executor, (sender, done)) = (pool.strand(), mpsc::channel());
        merge_hand_offs(|| {
            let append = move || _ = sender.send(());
            executor.submit_append(0, append).unwrap();
            pool.shutdown();
        });
        assert_eq!(done.try_recv(), Err(mpsc::TryRecvError::Disconnected));
    }
}
