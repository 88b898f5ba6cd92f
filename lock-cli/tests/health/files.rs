//! Makes a lock directory unusable.
use super::small_disk::{self, User};
use super::verdicts::assert_both_follow;

#[derive(Clone, Copy, Debug)]
pub(super) enum FileFault {
    Missing,
    Denied,
    Full,
    ReadOnly,
}

impl FileFault {
    /// Returns the commands that apply and revert the fault, and a part of the error.
    fn commands(self) -> [&'static str; 3] {
        match self {
            Self::Missing => {
                ["mv disk/locks disk/away; touch disk/locks", "rm disk/locks; mv disk/away disk/locks", "directory"]
            }
            Self::Denied => ["chmod 500 disk/locks", "chmod 700 disk/locks", "Permission denied"],
            Self::Full => [small_disk::FILL, small_disk::FREE, "No space left"],
            // The directory is hidden under a read-only view, since the clients have files open for writing.
            Self::ReadOnly => ["mount --bind -o ro disk disk", "umount --lazy disk", "Read-only"],
        }
    }
}

pub(super) async fn test(fault: FileFault) {
    let user = if matches!(fault, FileFault::ReadOnly) { User::Root } else { User::Nobody };
    let Some(disk) = small_disk::enter(&format!("files::test({fault:?})"), "1m", user) else { return };
    let [apply, revert, cause] = fault.commands();
    let set_fault = async |is_on| small_disk::shell(if is_on { apply } else { revert });
    assert_both_follow(format!("file:{disk}/locks"), &[cause], set_fault).await;
}
