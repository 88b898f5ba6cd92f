//! What differs between operating systems, except for [waiting](crate::waiting).
//!
//! `native` uses features of Linux. `portable` does without them for macOS, and `--cfg fencelock_portable` selects it
//! on Linux so that it can be tested. Only the system information in `linux` and `macos` has no portable form.

#[cfg_attr(any(target_os = "macos", fencelock_portable), path = "macos_files.rs")]
#[cfg_attr(not(any(target_os = "macos", fencelock_portable)), path = "linux_files.rs")]
mod files;
#[cfg_attr(target_os = "macos", path = "macos_system_info.rs")]
#[cfg_attr(not(target_os = "macos"), path = "linux_system_info.rs")]
mod system;
mod types;

pub(crate) use files::{
    ASSUMPTION, Deadlines, FOLDS_CASE, LAYOUT, LISTS_ATOMICALLY, create_in_use, findings, is_in_use, read_deadline,
    sync_directory,
};
pub(crate) use system::{CLEANED, boot_id, file_system};
pub(crate) use types::{FileSystem, Kept, LAST_MILLISECOND, Layout, SLOTS};
