//! Makes a lock directory unusable. Each test starts this program again, in a user namespace: as root to mount a small
//! file system, or as another user, to whom permissions apply.
use std::env;
use std::process::{Command, ExitCode};

use tokio::runtime::Runtime;

use super::admin::run;
use super::verdicts::assert_both_follow;

/// The variable that has the index of the fault in [`FileFault::ALL`].
pub(crate) const FAULT: &str = "LOCK_DIRECTORY_FAULT";

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum FileFault {
    Missing,
    Denied,
    Full,
    ReadOnly,
}

impl FileFault {
    const ALL: [Self; 4] = [Self::Missing, Self::Denied, Self::Full, Self::ReadOnly];

    /// Returns the commands that apply and revert the fault, and a part of the error.
    fn commands(self) -> [&'static str; 3] {
        match self {
            Self::Missing => {
                ["mv disk/locks disk/away; touch disk/locks", "rm disk/locks; mv disk/away disk/locks", "directory"]
            }
            Self::Denied => ["chmod 500 disk/locks", "chmod 700 disk/locks", "Permission denied"],
            Self::Full => ["! cat /dev/zero >disk/full", "rm disk/full", "No space left"],
            // The directory is hidden under a read-only view, since the clients have files open for writing.
            Self::ReadOnly => ["mount --bind -o ro disk disk", "umount --lazy disk", "Read-only"],
        }
    }
}

pub(super) async fn test(fault: FileFault) {
    let directory = tempfile::tempdir().unwrap();
    let (user, mount) = match fault {
        FileFault::Missing | FileFault::Denied => ("--map-user=54321", "true"),
        FileFault::Full | FileFault::ReadOnly => ("-rm", "mount -t tmpfs -o size=1m,mode=700 none disk"),
    };
    let mut unshare = Command::new("unshare");
    unshare.args([user, "sh", "-ec", &format!(r#"mkdir disk; {mount}; exec "$0""#)]).arg(env::current_exe().unwrap());
    run(unshare.current_dir(&directory).env(FAULT, (fault as usize).to_string()));
}

/// Runs in the namespace, and in the parent directory of `disk`.
pub(crate) fn in_namespace(index: &str) -> ExitCode {
    let [apply, revert, cause] = FileFault::ALL[index.parse::<usize>().unwrap()].commands();
    let url = format!("file:{}/disk/locks", env::current_dir().unwrap().display());
    let set_fault = async |is_on| run(Command::new("sh").args(["-ec", if is_on { apply } else { revert }]));
    Runtime::new().unwrap().block_on(assert_both_follow(url, &[cause], set_fault));
    ExitCode::SUCCESS
}
