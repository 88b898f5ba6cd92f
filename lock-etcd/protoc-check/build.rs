//! Checks early that protoc works. The build script of etcd-client would fail only after most crates have been built.
use std::path::{Path, PathBuf};
use std::process::Command;
use std::{env, fs};

/// A file that imports the same well-known types as etcd's protocol. Debian packages them separately from protoc.
const PROBE: &str = r#"syntax = "proto3";
import "google/protobuf/descriptor.proto";
import "google/protobuf/struct.proto";
"#;

const REMEDY: [&str; 4] = [
    "the etcd backend requires protoc to build. Do one of these:",
    "- run `cargo install --locked protox --features bin`, and build with PROTOC=protox",
    "- install protoc: `apt-get install protobuf-compiler libprotobuf-dev`, or `brew install protobuf`",
    "- build without the feature `etcd`; lockctl: --no-default-features --features conformance,redis,redlock,zookeeper",
];

fn main() {
    // PROTOC is not tracked: etcd-client is not rebuilt when it changes, and a failed check runs again anyway.
    println!("cargo::rerun-if-changed=build.rs");
    let protoc = PathBuf::from(env::var_os("PROTOC").unwrap_or_else(|| "protoc".into()));
    if let Err(cause) = compile_probe(&protoc) {
        println!("cargo::error=cannot use `{}`: {cause}", protoc.display());
        REMEDY.iter().for_each(|line| println!("cargo::error={line}"));
    }
}

fn compile_probe(protoc: &Path) -> Result<(), String> {
    let directory = PathBuf::from(env::var_os("OUT_DIR").expect("cargo sets OUT_DIR"));
    let probe = directory.join("probe.proto");
    fs::write(&probe, PROBE).expect("OUT_DIR is writable");
    let mut command = Command::new(protoc);
    command.arg("-o").arg(directory.join("probe.bin")).arg("-I").arg(&directory);
    if let Some(include) = env::var_os("PROTOC_INCLUDE") {
        command.arg("-I").arg(include);
    }
    let output = command.arg(probe).output().map_err(|error| error.to_string())?;
    if output.status.success() {
        return Ok(());
    }
    match String::from_utf8_lossy(&output.stderr).lines().next() {
        Some(first_line) => Err(first_line.to_owned()),
        None => Err(output.status.to_string()),
    }
}
