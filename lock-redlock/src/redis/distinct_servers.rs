use std::sync::{Mutex, PoisonError};

use lock_core::{Error, ErrorKind, Result};

/// Which run of a server each address leads to.
///
/// A server with two addresses would have two votes. So it gets none.
#[derive(Debug)]
pub(crate) struct DistinctServers {
    addresses: Vec<String>,
    ids: Mutex<Vec<Option<String>>>,
}

impl DistinctServers {
    pub(crate) fn new(addresses: Vec<String>) -> Self {
        Self { ids: Mutex::new(vec![None; addresses.len()]), addresses }
    }

    /// Notes which run of a server the address with this number leads to now.
    ///
    /// # Errors
    ///
    /// `InvalidConfig` if another address leads there too.
    pub(crate) fn check(&self, number: usize, id: &str) -> Result<()> {
        let mut ids = self.ids.lock().unwrap_or_else(PoisonError::into_inner);
        if ids[number].as_deref() != Some(id) {
            ids[number] = Some(id.to_owned());
        }
        let other = (0..ids.len()).find(|other| *other != number && ids[*other].as_deref() == Some(id));
        other.map_or(Ok(()), |other| {
            let (one, other) = (&self.addresses[number.min(other)], &self.addresses[number.max(other)]);
            let message =
                format!("{one} and {other} are the same server, which would vote twice; list each server once");
            Err(Error::new(ErrorKind::InvalidConfig, message))
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_server_under_two_addresses_has_no_vote_until_they_part() {
        let servers = DistinctServers::new(["one", "two", "three"].map(str::to_owned).into());
        servers.check(0, "a").unwrap();
        servers.check(1, "b").unwrap();
        for (number, id) in [(2, "a"), (0, "a")] {
            let error = servers.check(number, id).unwrap_err();
            assert!(error.to_string().starts_with("one and three are the same server"), "{error}");
        }
        servers.check(2, "c").unwrap();
        servers.check(0, "a").unwrap();
    }
}
