//! The process details that a node reports to other nodes: version, clock and open files.

use std::fs;

use protocol::grpc::DISK_PROBLEM_PREFIX;
use protocol::grpc::v1::{NodeProcess, PanicImpact, TaskPanic};
use protocol::wall_ms;
use rustix::io::Errno;
use rustix::process::{Resource, getrlimit};
use supervision::{Impact, PanicReport};
use tonic::{Response, Status};

/// Responds to `DescribeProcess`.
pub async fn describe_process(disk_problem: Option<String>) -> Result<Response<NodeProcess>, Status> {
    match disk_problem {
        Some(problem) => Err(Status::failed_precondition(format!(
            "{DISK_PROBLEM_PREFIX}{problem}"
        ))),
        None => Ok(Response::new(own_process(None).await)),
    }
}

/// Returns this process's version, current time, number of open files, open file limit, recent panics and rejected files.
pub async fn own_process(disk_problem: Option<String>) -> NodeProcess {
    let max_open_files = getrlimit(Resource::Nofile).current;
    // A broker may have a hundred thousand.
    let files =
        tokio::task::spawn_blocking(move || (open_files(max_open_files), crate::rejected_files::current()));
    let (open_files, rejected_files) = files.await.unwrap_or_default();
    NodeProcess {
        version: env!("CARGO_PKG_VERSION").to_owned(),
        clock_ms: wall_ms(),
        open_files,
        rejected_files,
        max_open_files,
        disk_problem,
        panics: supervision::current_panics()
            .into_iter()
            .map(task_panic)
            .collect(),
    }
}

fn task_panic(report: PanicReport) -> TaskPanic {
    let impact = match report.impact {
        Impact::Node => PanicImpact::Node,
        Impact::UntilRestart => PanicImpact::UntilRestart,
        Impact::Contained => PanicImpact::Contained,
    };
    TaskPanic {
        description: report.panic.to_string(),
        task: report.panic.task,
        count: report.count,
        impact: impact.into(),
    }
}

fn open_files(limit: Option<u64>) -> Option<u64> {
    // Listing them takes a descriptor too.
    match fs::read_dir("/dev/fd") {
        Ok(entries) => Some((entries.count() as u64).saturating_sub(1)),
        Err(error) if Errno::from_io_error(&error) == Some(Errno::MFILE) => limit,
        Err(_) => None,
    }
}
