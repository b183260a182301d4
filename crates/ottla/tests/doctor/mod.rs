//! Tests `ottla doctor` against real processes. Each test causes a problem and checks the reported text. Only nodes of
//! an earlier release are mocks.

mod addresses;
mod cluster;
mod command_line;
mod earlier_release;
mod nodes;
mod restart;
mod run;
mod secured;
