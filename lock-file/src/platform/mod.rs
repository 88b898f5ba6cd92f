//! What differs between operating systems, except for [waiting](crate::waiting).
//!
//! `linux_files` implements the native [`Layout`] with features of Linux. `macos_files` implements the portable layout,
//! which needs no such features. `--cfg fencelock_portable` selects `macos_files` on Linux too, so that it can be
//! tested there. The flag does not affect the system information, which always comes from the module for the actual
//! operating system.

#[cfg_attr(any(target_os = "macos", fencelock_portable), path = "macos_files.rs")]
#[cfg_attr(not(any(target_os = "macos", fencelock_portable)), path = "linux_files.rs")]
mod files;
mod fsync;
#[cfg(not(target_os = "macos"))]
mod linux_network_file_system_check;
#[cfg_attr(target_os = "macos", path = "macos_system_info.rs")]
#[cfg_attr(not(target_os = "macos"), path = "linux_system_info.rs")]
mod system;
mod types;

pub(crate) use files::{
    ASSUMPTION, Deadlines, FOLDS_CASE, LAYOUT, LISTS_ATOMICALLY, create_in_use, findings, is_in_use, read_deadline,
};
pub(crate) use fsync::sync_directory;
pub(crate) use system::{CLEANED_DIRECTORIES, boot_id, file_system};
pub(crate) use types::{FileSystem, LAST_MILLISECOND, Layout, SLOTS, SlotDeadline};
