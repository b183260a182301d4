//! File system operations: reads, durable writes, syncs and the file descriptor budget.

#[cfg(test)]
pub(crate) mod bad_sector;
pub mod descriptors;
pub(crate) mod direct;
pub(crate) mod disk;
pub(crate) mod disk_probe;
pub(crate) mod durable_file;
pub(crate) mod file_cache;
pub(crate) mod name_collision;
pub(crate) mod paced_file;
pub(crate) mod pending_writes;
pub(crate) mod permissions;
mod process_state;
pub(crate) mod read;
pub(crate) mod syncfs;
pub(crate) mod volume;
