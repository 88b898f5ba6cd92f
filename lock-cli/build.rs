//! Lets lockctl start faster: a run takes two starts, and flock(1) is done in two milliseconds.

use std::env;

fn main() {
    println!("cargo:rerun-if-changed=build.rs");
    // Other C libraries are linked in other ways.
    let is_glibc = ["CARGO_CFG_TARGET_OS", "CARGO_CFG_TARGET_ENV"].map(|name| env::var(name).unwrap_or_default());
    if is_glibc == ["linux", "gnu"] {
        // What a panic needs comes with each C compiler, also to be linked statically. So there is one library less to load.
        println!("cargo:rustc-link-lib=dylib=gcc_eh");
    }
}
