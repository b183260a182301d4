//! The messages between a broker and its worker. Both run the same binary, so the format has no versions.
//!
//! A message consists of two lengths, a header in JSON, and data.

use std::io::{self, Read};
use std::time::Duration;

use schemas::RegistryError;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

/// The largest header, and the most data, in bytes.
pub(crate) const PART_BYTES: usize = 32 << 20;

/// A broker sends references to a source or a task, and the worker receives their values.
#[derive(Serialize, Deserialize)]
pub(crate) enum WorkerCommand<Source, Task> {
    Load(Source),
    /// Runs a task on the loaded source with this key.
    Run(u64, Task),
}

#[derive(Serialize, Deserialize)]
pub(crate) struct WorkerRequest<Source, Task> {
    pub(crate) command: WorkerCommand<Source, Task>,
    pub(crate) cpu_limit: Duration,
}

#[derive(Serialize, Deserialize)]
pub(crate) enum CommandOutcome {
    Done,
    NotLoaded,
    Failed(RegistryError),
}

#[derive(Serialize, Deserialize)]
pub(crate) struct WorkerResponse {
    pub(crate) outcome: CommandOutcome,
    /// The CPU time since the process started.
    pub(crate) cpu_time: Duration,
}

pub(crate) fn encode(header: &impl Serialize, data: &[u8]) -> io::Result<Vec<u8>> {
    let header = serde_json::to_vec(header)?;
    let lengths = [header.len(), data.len()].map(|length| (length as u32).to_le_bytes());
    Ok([lengths.as_flattened(), &header, data].concat())
}

pub(crate) fn read<T: DeserializeOwned>(stream: &mut impl Read) -> io::Result<(T, Vec<u8>)> {
    let mut lengths = [[0; 4]; 2];
    stream.read_exact(lengths.as_flattened_mut())?;
    let mut part = |length| {
        let length = u32::from_le_bytes(length) as usize;
        if length > PART_BYTES {
            return Err(io::Error::other(format!("a message exceeds {PART_BYTES} bytes")));
        }
        let mut bytes = vec![0; length];
        stream.read_exact(&mut bytes).map(|()| bytes)
    };
    Ok((serde_json::from_slice(&part(lengths[0])?)?, part(lengths[1])?))
}
