//! Rejects unsupported platforms, and links lockctl so that it starts faster.

use std::env;

fn main() {
    println!("cargo:rerun-if-changed=build.rs");
    let target = |name: &str| env::var(format!("CARGO_CFG_TARGET_{name}")).unwrap_or_default();
    if !matches!(&*target("OS"), "linux" | "macos") || target("POINTER_WIDTH") != "64" {
        println!("cargo::error=lockctl requires 64-bit Linux or macOS; on other platforms, use the fencelock library");
    } else if target("ENV") == "gnu" {
        // Linking the unwinder statically saves loading libgcc_s, twice in each `lockctl run`.
        println!("cargo:rustc-link-lib=dylib=gcc_eh");
    }
}
