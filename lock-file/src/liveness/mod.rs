//! Whether a holder is alive, and which clock its deadline refers to.

pub(crate) mod clock_id;
pub(crate) mod life_file;
pub(crate) mod time_offset;
