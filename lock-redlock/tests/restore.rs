//! When a holder restores its grant on a server that lacks it: servers in memory, in paused time.
#![allow(clippy::unwrap_used, reason = "a test that fails")]

#[allow(dead_code, reason = "other test programs use the rest")]
mod memory;

use std::sync::Arc;
use std::time::{Duration, SystemTime};

use lock_core::{Attempt, Backend, Claim, Clock, Extension};
use lock_redlock::instance::{Answer, Instance, Request};
use lock_redlock::rules::{Action, Grant};
use lock_redlock::{RedlockBackend, RedlockConfig};
use tokio::time::sleep;

use crate::memory::MemoryServer;

const TTL: Duration = Duration::from_secs(30);

/// The longest backoff of a restore, and a margin.
const BACKOFF: Duration = Duration::from_millis(1100);

/// Three servers whose votes count, and a claim.
struct Holder {
    servers: [MemoryServer; 3],
    backend: RedlockBackend<MemoryServer>,
    claim: Claim,
}

impl Holder {
    async fn new() -> Self {
        let servers = ["one", "two", "three"].map(MemoryServer::new);
        sleep(RedlockConfig::LONGEST_LEASE).await;
        let backend = RedlockBackend::over(servers.clone(), RedlockConfig::LONGEST_LEASE);
        Self { servers, backend, claim: Claim::new("a".parse().unwrap(), TTL) }
    }

    async fn acquire(&mut self) {
        let Attempt::Granted(grant) = self.backend.try_acquire(&self.claim).await.unwrap() else { panic!("contended") };
        self.claim.token = Some(grant.token);
    }

    async fn extend(&self) {
        assert!(matches!(self.backend.extend(&self.claim).await.unwrap(), Extension::Extended { .. }));
    }

    /// Occupies the third server with another client's proposal, and returns the request that withdraws it.
    async fn occupy(&self, ttl: Duration) -> Arc<Request> {
        let rival = Claim::new(self.claim.name.clone(), ttl);
        let now = Clock::wall().duration_since(SystemTime::UNIX_EPOCH).unwrap();
        let proposal = Grant { owner: rival.owner, token: now.as_micros().try_into().unwrap() };
        self.send(Request::new(&rival, Action::Acquire(proposal))).await;
        Request::new(&rival, Action::Withdraw(proposal))
    }

    async fn send(&self, request: Arc<Request>) {
        let vote = Arc::new(self.servers[2].clone()).ask(request).await.unwrap();
        assert!(matches!(vote.answer, Answer::Yes(_)), "{vote:?}");
    }

    fn is_restored(&self) -> bool {
        self.servers[2].stored(&self.claim.name).is_some_and(|stored| stored.belongs_to(self.claim.owner))
    }
}

#[tokio::test(start_paused = true)]
async fn a_restore_is_retried_until_the_server_is_free() {
    for is_withdrawn in [true, false] {
        let mut holder = Holder::new().await;
        holder.acquire().await;
        sleep(BACKOFF).await;
        holder.servers[2].restart();
        let withdraw = holder.occupy(if is_withdrawn { TTL } else { TTL / 4 }).await;
        holder.extend().await;
        sleep(TTL / 4).await;
        if is_withdrawn {
            holder.send(withdraw).await;
        }
        sleep(BACKOFF).await;
        assert!(holder.is_restored());
        // A late restore expires with the extension.
        sleep(TTL - TTL / 4 - BACKOFF + Duration::from_millis(100)).await;
        assert!(!holder.is_restored());
    }
}

#[tokio::test(start_paused = true)]
async fn a_grant_of_a_bare_majority_survives_a_restart_before_its_first_extension() {
    let mut holder = Holder::new().await;
    let withdraw = holder.occupy(TTL).await;
    holder.acquire().await;
    sleep(Duration::from_millis(1)).await;
    holder.send(withdraw).await;
    sleep(BACKOFF).await;
    holder.servers[0].restart();
    holder.extend().await;
}

#[tokio::test(start_paused = true)]
async fn retries_stop_with_a_release_a_close_or_half_the_ttl() {
    for end in ["release", "close", "timeout"] {
        let mut holder = Holder::new().await;
        holder.occupy(2 * TTL).await;
        holder.acquire().await;
        match end {
            "release" => _ = holder.backend.release(&holder.claim).await.unwrap(),
            "close" => holder.backend.close().await,
            _ => sleep(TTL / 2).await,
        }
        sleep(Duration::from_millis(1)).await;
        let requests = holder.servers[2].request_count();
        sleep(TTL).await;
        assert_eq!(holder.servers[2].request_count(), requests, "{end}");
    }
}

#[tokio::test(start_paused = true)]
async fn frequent_extensions_do_not_multiply_the_retries() {
    let mut holder = Holder::new().await;
    holder.occupy(2 * TTL).await;
    holder.acquire().await;
    for _ in 0..100 {
        holder.extend().await;
    }
    sleep(Duration::from_millis(1)).await;
    let requests = holder.servers[2].request_count();
    sleep(TTL).await;
    // One loop sends 30 on average.
    assert!((1..100).contains(&(holder.servers[2].request_count() - requests)));
}
