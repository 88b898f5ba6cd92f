//! Refuses network file systems on Linux, and other types that cannot store locks. Classifies the accepted types.
use nix::sys::statfs::{self as fs, FsType};

use super::types::FileSystem;

/// File systems that are shared between hosts or do not store regular files. A FUSE file system can be of either kind.
///
/// Locks cannot be shared between hosts, because each host has its own boot-time clock, and because most network file
/// systems give weaker guarantees for links and renames.
///
/// A type that is not in this list is accepted, because an allowlist would refuse every new type. The overlay file
/// systems of containers are safe: only one host writes their upper layer.
const UNSUPPORTED: &[(FsType, &str)] = &[
    (fs::AFS_SUPER_MAGIC, "AFS"),
    (fs::AUTOFS_SUPER_MAGIC, "autofs"),
    (fs::BPF_FS_MAGIC, "bpf"),
    (fs::CGROUP2_SUPER_MAGIC, "cgroup"),
    (fs::CGROUP_SUPER_MAGIC, "cgroup"),
    (fs::CODA_SUPER_MAGIC, "Coda"),
    (fs::DEBUGFS_MAGIC, "debugfs"),
    (fs::DEVPTS_SUPER_MAGIC, "devpts"),
    (fs::FUSE_SUPER_MAGIC, "FUSE"),
    (fs::HOSTFS_SUPER_MAGIC, "hostfs"),
    (fs::NCP_SUPER_MAGIC, "NCP"),
    (fs::NFS_SUPER_MAGIC, "NFS"),
    (fs::OCFS2_SUPER_MAGIC, "OCFS2"),
    (fs::PROC_SUPER_MAGIC, "proc"),
    (fs::SECURITYFS_MAGIC, "securityfs"),
    (fs::SMB_SUPER_MAGIC, "SMB"),
    (fs::SYSFS_MAGIC, "sysfs"),
    (fs::TRACEFS_MAGIC, "tracefs"),
    (FsType(0xff53_4d42), "CIFS"),
    (FsType(0xfe53_4d42), "SMB"),
    (FsType(0x5346_414f), "AFS"),
    (FsType(0x0102_1997), "9p"),
    (FsType(0x00c3_6400), "Ceph"),
    (FsType(0x0116_1970), "GFS2"),
    (FsType(0x0bd0_0bd0), "Lustre"),
    (FsType(0x4750_4653), "GPFS"),
    (FsType(0x7461_636f), "OCFS2"),
    (FsType(0x786f_4256), "a VirtualBox shared folder"),
    (FsType(0x6265_6570), "configfs"),
    (FsType(0x1980_0202), "mqueue"),
];

const RAMFS_MAGIC: FsType = FsType(0x8584_58f6);

/// File systems that only one machine can have mounted for writing. On these, a lock record cannot come from another
/// machine that is still running. On any other accepted type, it might.
const LOCAL: &[FsType] = &[
    fs::BTRFS_SUPER_MAGIC,
    // ext2 and ext3 have the same magic number.
    fs::EXT4_SUPER_MAGIC,
    fs::F2FS_SUPER_MAGIC,
    fs::OVERLAYFS_SUPER_MAGIC,
    fs::TMPFS_MAGIC,
    fs::XFS_SUPER_MAGIC,
    RAMFS_MAGIC,
    // bcachefs and ZFS.
    FsType(0xca45_1a4e),
    FsType(0x2fc1_2fc1),
];

/// Returns the properties of a supported type of file system. For an unsupported type, the error is its name.
pub(super) fn classify(magic: FsType) -> Result<FileSystem, &'static str> {
    if let Some((_, name)) = UNSUPPORTED.iter().find(|(unsupported, _)| *unsupported == magic) {
        return Err(name);
    }
    Ok(FileSystem { is_local: LOCAL.contains(&magic), is_volatile: [fs::TMPFS_MAGIC, RAMFS_MAGIC].contains(&magic) })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn network_file_systems_are_unfit_and_local_ones_are_not() {
        assert_eq!(classify(fs::NFS_SUPER_MAGIC), Err("NFS"));
        assert_eq!(classify(FsType(0xfe53_4d42)), Err("SMB"));
        assert_eq!(classify(fs::TMPFS_MAGIC), Ok(FileSystem { is_local: true, is_volatile: true }));
        for local in [fs::EXT4_SUPER_MAGIC, fs::XFS_SUPER_MAGIC, fs::BTRFS_SUPER_MAGIC, fs::OVERLAYFS_SUPER_MAGIC] {
            assert_eq!(classify(local), Ok(FileSystem { is_local: true, is_volatile: false }));
        }
        let unknown = FsType(0x1234_5678);
        assert_eq!(classify(unknown), Ok(FileSystem { is_local: false, is_volatile: false }));
    }
}
