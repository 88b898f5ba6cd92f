use std::fmt;

use redis::{Cmd, RedisWrite};

/// A script that the server runs as one step.
///
/// Only its hash is sent, unless the server has forgotten the script. That takes one round trip, and only the right to
/// run scripts. `redis::Script` would take two, and also need the right to load scripts.
#[derive(Debug)]
pub struct Script {
    code: &'static str,
    pub(crate) hash: String,
    pub(crate) is_eager: bool,
}

/// A key or an argument, written into the command as `Display` shows it.
pub type Word<'a> = &'a (dyn fmt::Display + Sync);

/// The usual maximum size of a command, without long names and labels. This much is allocated at once.
const USUAL: usize = 512;

impl Script {
    /// The script with this code.
    pub fn new(code: &'static str) -> Self {
        Self { code, hash: redis::Script::new(code).get_hash().to_owned(), is_eager: false }
    }

    /// Like [`new`](Self::new), but each connection sends the code until it has run once. The script then also takes
    /// effect if the client exits before the response, and cannot resend it.
    #[doc(hidden)]
    pub fn eager(code: &'static str) -> Self {
        Self { is_eager: true, ..Self::new(code) }
    }

    pub(crate) fn by_hash(&self, keys: &[Word<'_>], args: &[Word<'_>]) -> Cmd {
        command("EVALSHA", &self.hash, keys, args)
    }

    pub(crate) fn whole(&self, keys: &[Word<'_>], args: &[Word<'_>]) -> Cmd {
        command("EVAL", self.code, keys, args)
    }
}

fn command(name: &str, script: &str, keys: &[Word<'_>], args: &[Word<'_>]) -> Cmd {
    let mut command = Cmd::with_capacity(3 + keys.len() + args.len(), USUAL);
    command.arg(name).arg(script).arg(keys.len());
    keys.iter().chain(args).for_each(|word| command.write_arg_fmt(word));
    command
}
