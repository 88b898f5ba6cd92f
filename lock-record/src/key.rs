use lock_core::LockName;

/// What a record is for. The two kinds have separate keys.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
#[non_exhaustive]
pub enum Kind {
    /// A lock.
    Lock,
    /// A watermark.
    Watermark,
}

impl Kind {
    /// Returns the name in lower case.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Lock => "lock",
            Self::Watermark => "watermark",
        }
    }

    /// Returns the key of the record of this kind for `name`.
    pub fn key(self, name: &LockName) -> Key {
        Key { kind: self, name: name.clone() }
    }
}

/// Identifies a record.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
#[non_exhaustive]
pub struct Key {
    /// What the record is for.
    pub kind: Kind,
    /// The name of the lock or watermark.
    pub name: LockName,
}
