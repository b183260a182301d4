//! Tests `ottla doctor` against real processes. Each test causes a problem and checks the reported text.

mod addresses;
mod cluster;
mod command_line;
mod nodes;
mod restart;
mod run;
mod secured;
