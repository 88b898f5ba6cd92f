//! The files and directories on disk.

pub(crate) mod directory_name;
pub(crate) mod entry_directory;
pub(crate) mod layout;
mod listing;
pub(crate) mod lock_directory;
pub(crate) mod root;
pub(crate) mod temporaries;
pub(crate) mod watermarks;
