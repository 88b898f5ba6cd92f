//! The types that the modules of all platforms share.

/// How many grants one life file can describe.
pub(crate) const SLOTS: u32 = 1 << 22;

/// The latest deadline that a life file can store: 69 years after the boot.
pub(crate) const LAST_MILLISECOND: i64 = (1 << 41) - 1;

/// The deadline of one grant in a life file.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct SlotDeadline {
    pub(crate) slot: u32,
    /// Milliseconds since boot.
    pub(crate) millis: i64,
}

/// A file system that is suitable for locks.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct FileSystem {
    /// Whether the type of the file system guarantees that no other machine has it mounted.
    pub(crate) is_local: bool,
    /// Whether a reboot empties it.
    pub(crate) is_volatile: bool,
}

/// The format of life files and of directory names.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Layout {
    /// Used on Linux.
    Native,
    /// Used on macOS.
    Portable,
}
