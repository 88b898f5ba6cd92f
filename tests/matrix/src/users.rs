use lock_core::Credentials;

/// The users beside `app`.
pub struct Users {
    /// Can log in, but has no permission for the locks.
    pub stranger: Credentials,
    /// May only read the locks.
    pub reader: Credentials,
    /// May use the locks.
    pub successor: Credentials,
}

impl Users {
    pub(crate) const NAMES: [&str; 3] = ["stranger", "reader", "successor"];

    pub(crate) fn password(name: &str) -> String {
        format!("hunter2-{name}")
    }

    /// Returns the users with these names and passwords.
    pub(crate) fn named() -> Self {
        let [stranger, reader, successor] =
            Self::NAMES.map(|name| Credentials::new(Self::password(name)).with_user(name));
        Self { stranger, reader, successor }
    }
}
