//! Adds the linker options that reduce an optimised binary's size and resident memory, where they are supported.

use std::env;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

/// Merges identical functions (lld, gold), and packs the relocations that each start reads (glibc 2.36).
const LINKER_OPTIONS: [&str; 2] = ["-Wl,--icf=all", "-Wl,-z,pack-relative-relocs"];

fn main() {
    println!("cargo::rerun-if-changed=build.rs");
    // A cross build cannot run the test program.
    if variable("PROFILE") != "release" || variable("HOST") != variable("TARGET") {
        return;
    }
    let directory = PathBuf::from(variable("OUT_DIR"));
    fs::write(directory.join("empty.rs"), "fn main() {}").expect("the build directory is writable");
    for option in LINKER_OPTIONS {
        if is_supported(option, &directory) {
            println!("cargo::rustc-link-arg-bins={option}");
        }
    }
}

fn variable(name: &str) -> String {
    env::var(name).unwrap_or_default()
}

/// Whether `empty.rs` in `directory` links with `option` and this build's flags, and then runs.
fn is_supported(option: &str, directory: &Path) -> bool {
    let succeeds = |command: &mut Command| {
        let output = command.current_dir(directory).output();
        output.is_ok_and(|output| output.status.success())
    };
    let mut rustc = Command::new(variable("RUSTC"));
    rustc
        .args(variable("CARGO_ENCODED_RUSTFLAGS").split_terminator('\x1f'))
        .args(env::var("RUSTC_LINKER").map(|linker| format!("-Clinker={linker}")))
        .args(["empty.rs", &format!("-Clink-arg={option}")]);
    succeeds(&mut rustc) && succeeds(&mut Command::new(directory.join("empty")))
}
