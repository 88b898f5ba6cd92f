//! The backend on real files, within one process.
#![cfg(test)]

mod backend;
mod directory;
mod lab;
mod layout;
mod queue;
mod shared;
