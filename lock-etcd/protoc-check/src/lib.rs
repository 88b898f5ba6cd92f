//! This crate has no API. Its build script checks for the `protoc` that building etcd-client requires.
