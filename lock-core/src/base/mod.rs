//! General helpers that know nothing about locks. They import nothing from the rest of the crate.

mod backoff;
mod causes;
mod duration;
#[cfg(test)]
#[cfg(unix)]
pub(crate) mod in_a_fork;
mod inbox;
mod mutex;
mod process;
mod redact;
mod runtime;
mod statics;
mod text;

pub(crate) use self::backoff::HINT_BACKOFF;
pub use self::backoff::{Backoff, jitter};
pub use self::causes::with_causes;
pub use self::duration::{DurationError, parse_duration};
pub(crate) use self::inbox::{Inbox, Task};
pub use self::mutex::lock;
pub(crate) use self::process::Process;
pub use self::redact::{MASK, URL_LIMIT, excerpt, is_plain_role, show_path};
pub(crate) use self::runtime::is_runtime_shutting_down;
pub use self::statics::{Lazy, OnceBox, PerProcess};
pub(crate) use self::text::one_line;
pub use self::text::{is_invisible, printable, quoted, shell_word, truncate, visible};
