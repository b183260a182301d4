//! An empty crate that depends on every library of the workspace, with every feature that a member uses.
//!
//! Cargo chooses a library's features from the packages that a command selects, and compiles it again for each choice. Every
//! member has this crate as a dev-dependency, so `cargo test -p CRATE` makes the same choice as `cargo test`.
