//! The integration tests. They are modules of one binary, because each further binary adds to the build time.

#![allow(clippy::unwrap_used, reason = "a panic fails the test")]

mod data_files;
mod writer;
