//! A backend that implements only the required methods.
use std::collections::HashMap;
use std::sync::{Arc, Mutex, MutexGuard};

use lock_core::{
    Attempt, Backend, BootTime, Capabilities, Claim, Clock, Contention, Extension, FencingToken, Grant, Holder,
    LockName, Release, Result, Scope, async_trait,
};

#[derive(Clone, Debug)]
pub(crate) struct TableBackend {
    clock: Clock,
    table: Arc<Mutex<Table>>,
}

#[derive(Debug, Default)]
struct Table {
    rows: HashMap<LockName, Row>,
    last_token: u64,
}

#[derive(Debug)]
struct Row {
    claim: Claim,
    token: FencingToken,
    expires: BootTime,
}

impl TableBackend {
    pub(crate) fn new(clock: Clock) -> Self {
        Self { clock, table: Arc::default() }
    }

    fn unexpired(&self) -> (MutexGuard<'_, Table>, BootTime) {
        let mut table = self.table.lock().unwrap();
        let now: BootTime = self.clock.now();
        table.rows.retain(|_, row| row.expires > now);
        (table, now)
    }
}

impl Table {
    fn renew(&mut self, claim: &Claim, now: BootTime) -> Option<Grant> {
        let row: &mut Row = self.rows.get_mut(&claim.name).filter(|row| row.claim.owner == claim.owner)?;
        row.expires = row.expires.max(now + claim.ttl);
        Some(Grant::new(row.token, row.expires.since(now)))
    }
}

#[async_trait]
impl Backend for TableBackend {
    fn capabilities(&self) -> Capabilities {
        Capabilities::new(Scope::Process, "all clients share one table")
    }

    async fn try_acquire(&self, claim: &Claim) -> Result<Attempt> {
        let (mut table, now) = self.unexpired();
        if !table.rows.contains_key(&claim.name) {
            let above: u64 = claim.above.map_or(0, FencingToken::as_u64);
            let token: FencingToken = FencingToken::new(table.last_token.max(above) + 1)?;
            table.last_token = token.as_u64();
            table.rows.insert(claim.name.clone(), Row { claim: claim.clone(), token, expires: now });
        }
        let contention: Contention = Contention::new().with_retry_after(table.rows[&claim.name].expires.since(now));
        Ok(table.renew(claim, now).map_or(Attempt::Contended(contention), Attempt::Granted))
    }

    async fn extend(&self, claim: &Claim) -> Result<Extension> {
        let (mut table, now) = self.unexpired();
        Ok(table.renew(claim, now).map_or(Extension::Lost, |grant: Grant| Extension::extended(grant.ttl)))
    }

    async fn release(&self, claim: &Claim) -> Result<Release> {
        let (mut table, _) = self.unexpired();
        if table.rows.get(&claim.name).is_none_or(|row| row.claim.owner != claim.owner) {
            return Ok(Release::NotHeld);
        }
        table.rows.remove(&claim.name);
        Ok(Release::Released)
    }

    async fn inspect(&self, name: &LockName) -> Result<Option<Holder>> {
        let (table, now) = self.unexpired();
        Ok(table.rows.get(name).map(|row| {
            let holder: Holder = Holder::new(name.clone(), row.claim.owner.to_string());
            holder.with_token(row.token).with_about(&row.claim.about).with_remaining(row.expires.since(now))
        }))
    }
}
