//! Lua scripts, and the encoding of their arguments.
use std::fmt;
use std::time::Duration;

use redis::{Cmd, RedisWrite};

/// A Lua script, which the server runs atomically.
///
/// The client sends the script's hash with `EVALSHA`, and falls back to `EVAL` if the server has not cached the script.
/// The fallback adds one round trip and needs only the ACL permission to run scripts. The fallback of `redis::Script`
/// would add two round trips, and would also need the permission for `SCRIPT LOAD`.
#[derive(Debug)]
pub struct Script {
    code: &'static str,
    pub(crate) hash: String,
    pub(crate) is_eager: bool,
    pub(crate) runs_on_replica: bool,
}

/// The Lua function `require_primary`, for the scripts of Redlock.
#[doc(hidden)]
pub const PRIMARY_LUA: &str = include_str!("require_primary.lua");

/// Lua code that Redlock puts at the start of a force-release script. It fails the script if the lock's key might hold
/// an application's data.
#[doc(hidden)]
pub const KEEP_DATA_LUA: &str = include_str!("keep_data.lua");

/// Returns a lazily created script that concatenates the given files. To use a constructor other than `Script::new`,
/// name it before the files, as in `script!(eager: "a.lua")`.
macro_rules! script {
    ($($file:literal),+) => { script!(new: $($file),+) };
    ($new:ident: $($file:literal),+) => {
        lock_core::internal::Lazy::new(|| $crate::script::Script::$new(concat!($(include_str!($file)),+)))
    };
}
pub(crate) use script;

/// A key or an argument of a script, encoded with its `Display` implementation.
pub type Word<'a> = &'a (dyn fmt::Display + Sync);

/// The usual maximum size of one claim in a command, without long names and labels.
const BYTES_PER_CLAIM: usize = 512;

/// The usual maximum number of words that each claim adds to a command.
const WORDS_PER_CLAIM: usize = 6;

/// The usual maximum number of words in a command that belong to no single claim.
const COMMON_WORDS: usize = 8;

/// How a command specifies its script.
#[derive(Clone, Copy)]
pub(crate) enum ScriptForm {
    /// `EVAL` with the source code.
    Code,
    /// `EVALSHA`, which fails unless the server has cached the script.
    Hash,
}

impl Script {
    /// Creates a script from its Lua source code.
    pub fn new(code: &'static str) -> Self {
        Self { code, hash: redis::Script::new(code).get_hash().to_owned(), is_eager: false, runs_on_replica: false }
    }

    /// Like [`new`](Self::new), but each connection sends the code instead of the hash until the script has run once on
    /// that connection. So the script takes effect even if the client exits before the response. Such a client could
    /// not resend the code if the server did not know the hash.
    #[doc(hidden)]
    pub fn eager(code: &'static str) -> Self {
        Self { is_eager: true, ..Self::new(code) }
    }

    /// Like [`new`](Self::new), for a script that reads holders and may run on a replica. A replica can lag, so the
    /// caller must not conclude from its response that a lock is free.
    pub(crate) fn inspecting(code: &'static str) -> Self {
        Self { runs_on_replica: true, ..Self::new(code) }
    }

    /// Returns the command that runs the script. `write` adds the number of keys, the keys and the arguments.
    /// `claim_count` only determines the size of the buffer.
    pub(crate) fn command(&self, form: ScriptForm, claim_count: usize, write: impl Fn(&mut CommandWriter)) -> Cmd {
        let command = Cmd::with_capacity(COMMON_WORDS + WORDS_PER_CLAIM * claim_count, BYTES_PER_CLAIM * claim_count);
        let mut writer = CommandWriter { command };
        match form {
            ScriptForm::Code => writer.extend(["EVAL", self.code]),
            ScriptForm::Hash => writer.extend(["EVALSHA", &self.hash]),
        }
        write(&mut writer);
        writer.command
    }
}

/// A command that is being written.
pub(crate) struct CommandWriter {
    command: Cmd,
}

impl CommandWriter {
    pub(crate) fn push(&mut self, word: impl fmt::Display) -> &mut Self {
        self.command.write_arg_fmt(word);
        self
    }

    pub(crate) fn extend(&mut self, words: impl IntoIterator<Item = impl fmt::Display>) {
        words.into_iter().for_each(|word| self.command.write_arg_fmt(word));
    }
}

/// Converts a TTL to whole milliseconds, rounding up.
pub fn millis(ttl: Duration) -> u128 {
    ttl.as_nanos().div_ceil(1_000_000)
}
