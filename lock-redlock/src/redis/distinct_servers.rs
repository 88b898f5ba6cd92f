//! Detects a server that is listed under two addresses. It would vote twice, so neither address gets a vote.
use std::sync::Mutex;

use lock_core::internal::lock;
use lock_core::{Error, ErrorKind, Result};

/// The run ID of the server that each address leads to.
#[derive(Debug)]
pub(super) struct DistinctServers {
    addresses: Vec<String>,
    ids: Mutex<Vec<Option<String>>>,
}

impl DistinctServers {
    pub(super) fn new(addresses: Vec<String>) -> Self {
        Self { ids: Mutex::new(vec![None; addresses.len()]), addresses }
    }

    /// Records the run ID at the address `index`. Fails with `InvalidConfig` if another address has the same one.
    pub(super) fn check(&self, index: usize, id: &str) -> Result<()> {
        let mut ids = lock(&self.ids);
        if ids[index].as_deref() != Some(id) {
            ids[index] = Some(id.to_owned());
        }
        let duplicate = (0..ids.len()).find(|other| *other != index && ids[*other].as_deref() == Some(id));
        let Some(duplicate) = duplicate else { return Ok(()) };

        // Both addresses report the same message.
        let one = &self.addresses[index.min(duplicate)];
        let other = &self.addresses[index.max(duplicate)];
        let message = format!("{one} and {other} are the same server, which would vote twice; list each server once");
        Err(Error::new(ErrorKind::InvalidConfig, message))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_server_with_two_addresses_has_no_vote_until_one_leads_elsewhere() {
        let servers = DistinctServers::new(["one", "two", "three"].map(str::to_owned).into());
        servers.check(0, "a").unwrap();
        servers.check(1, "b").unwrap();
        for (index, id) in [(2, "a"), (0, "a")] {
            let error = servers.check(index, id).unwrap_err();
            assert!(error.to_string().starts_with("one and three are the same server"), "{error}");
        }
        servers.check(2, "c").unwrap();
        servers.check(0, "a").unwrap();
    }
}
