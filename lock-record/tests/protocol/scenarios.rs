//! What the conformance suite cannot check, because it does not know about records.
use futures_util::future::join_all;
use lock_conformance::Network;
use lock_core::{Attempt, Backend, Claim, ErrorKind, Extension, FencingToken, Mode, Release};
use lock_record::{Kind, TokenSource};
use tokio::time::{Instant, sleep};

use crate::store::{SECOND, Server};

fn claim(name: &str, seconds: u32) -> Claim {
    Claim::new(name.parse().unwrap(), SECOND * seconds)
}

async fn grant(backend: &dyn Backend, claim: &Claim) -> Option<FencingToken> {
    match claim.try_acquire_on(backend).await.unwrap() {
        Attempt::Granted(grant) => Some(grant.token),
        Attempt::Contended(_) => None,
    }
}

fn stored_names(server: &Server) -> Vec<String> {
    let mut names = Vec::from_iter(server.state.borrow().records.keys().map(|key| key.name.to_string()));
    names.sort();
    names
}

#[tokio::test(start_paused = true)]
async fn a_grant_expires_within_its_bounds_at_any_phase_of_two_skewed_clocks() {
    for (tenths, holder_is_ahead) in (0..10).flat_map(|tenths| [(tenths, false), (tenths, true)]) {
        let mut behind = Server::new(TokenSource::Revision);
        behind.properties.clock_skew = SECOND * 3 / 2;
        let mut ahead = behind.clone();
        ahead.clock_ahead = behind.properties.clock_skew;
        let holder = if holder_is_ahead { ahead.backend() } else { behind.backend() };
        let rival = if holder_is_ahead { behind.backend() } else { ahead.backend() };
        sleep(SECOND / 10 * tenths).await;
        let start = Instant::now();
        grant(&holder, &claim("a", 2)).await.unwrap();
        while grant(&rival, &claim("a", 2)).await.is_none() {
            assert!(start.elapsed() <= holder.capabilities().longest_life(SECOND * 2));
            sleep(SECOND / 50).await;
        }
        assert!(start.elapsed() >= SECOND * 2, "{:?}", start.elapsed());
    }
}

#[tokio::test(start_paused = true)]
async fn a_delayed_extension_does_not_restore_a_grant_that_was_reported_lost() {
    let server = Server::new(TokenSource::Revision);
    let (backend, set) = server.link();
    let mut claim = claim("a", 1);
    grant(&backend, &claim).await.unwrap();
    set(Network::Forgotten);
    claim.ttl = SECOND * 100;
    assert!(!backend.extend(&claim).await.unwrap_err().had_no_effect());
    assert_eq!(backend.extend(&claim).await.unwrap(), Extension::Lost);
    set(Network::Healthy);
    sleep(SECOND).await;
    assert_eq!(backend.inspect(&claim.name).await.unwrap(), None);
}

#[tokio::test(start_paused = true)]
async fn concurrent_readers_share_one_write_up_to_the_limit() {
    let server = Server::new(TokenSource::Revision);
    let backend = server.backend();
    let mut readers = Vec::from_iter((0..257).map(|_| claim("a", 30)));
    readers.iter_mut().for_each(|reader| reader.mode = Mode::Shared);
    let attempts = join_all(readers.iter().map(|reader| backend.try_acquire_shared(reader))).await;
    let errors = Vec::from_iter(attempts.into_iter().filter_map(Result::err).map(|error| error.kind()));
    assert_eq!(errors, [ErrorKind::Denied]);
    assert_eq!(backend.holders(&readers[0].name).await.unwrap().len(), 256);
    assert!(server.state.borrow().revision <= 3, "{} writes", server.state.borrow().revision);
}

#[tokio::test(start_paused = true)]
async fn only_unused_locks_are_deleted_and_their_tokens_keep_increasing() {
    for tokens in [TokenSource::Revision, TokenSource::Clock] {
        let server = Server::new(tokens);
        let backend = server.backend();
        let crashed = grant(&server.backend(), &claim("crashed", 1)).await;
        let released = [claim("released", 1), claim("reused", 1)];
        for claim in &released {
            grant(&backend, claim).await.unwrap();
            backend.release(claim).await.unwrap();
        }
        grant(&server.backend(), &claim("reused", 7200)).await.unwrap();
        backend.raise_watermark(&"watermark".parse().unwrap(), 1).await.unwrap();
        sleep(SECOND * 11).await;
        assert_eq!(stored_names(&server).contains(&"released".to_owned()), tokens == TokenSource::Clock);
        sleep(SECOND * 31 * 60).await;
        assert_eq!(stored_names(&server), ["reused", "watermark"]);
        assert!(grant(&backend, &claim("crashed", 1)).await > crashed);
    }
}

#[tokio::test(start_paused = true)]
async fn a_token_that_is_ahead_of_the_clock_is_not_swept() {
    let backend = Server::new(TokenSource::Clock).backend();
    let mut first = claim("a", 1);
    first.above = FencingToken::new(1 << 52).ok();
    let token = grant(&backend, &first).await;
    sleep(SECOND * 3600).await;
    assert!(grant(&backend, &claim("a", 1)).await > token);
}

#[tokio::test(start_paused = true)]
async fn revisions_that_are_too_large_need_tokens_from_the_clock() {
    let mut server = Server::new(TokenSource::Revision);
    server.state.send_modify(|state| state.revision = 1 << 60);
    let refusal = server.backend().preflight(SECOND).await.pop().unwrap().into_error().unwrap();
    assert!(refusal.kind() == ErrorKind::Unsupported && refusal.to_string().contains("2^53"), "{refusal}");
    server.properties.tokens = TokenSource::Clock;
    assert!(grant(&server.backend(), &claim("a", 1)).await.is_some());
}

#[tokio::test(start_paused = true)]
async fn an_invalid_record_is_refused_and_only_a_damaged_one_can_be_replaced() {
    for (text, is_damaged) in [("", true), ("{\"format\":1}", true), ("{\"format\":2}", false)] {
        let server = Server::new(TokenSource::Revision);
        let backend = server.backend();
        let claim = claim("a", 1);
        let name = &claim.name;
        for kind in [Kind::Lock, Kind::Watermark] {
            server.state.send_modify(|state| state.set(&kind.key(name), text.to_owned()));
        }
        let errors = [
            backend.try_acquire(&claim).await.err(),
            backend.release(&claim).await.err(),
            backend.inspect(name).await.err(),
            backend.force_release(name, Some(FencingToken::MAX)).await.err(),
            backend.raise_watermark(name, 0).await.err(),
            backend.list_watermarks(None).await.err(),
        ];
        assert_eq!(errors.map(|error| error.unwrap().kind()), [ErrorKind::Denied; 6]);
        assert_eq!(server.state.borrow().revision, 2);
        assert_eq!(backend.force_release(name, None).await.ok(), is_damaged.then_some(Release::Released));
        assert_eq!(backend.clear_watermark(name).await.is_ok(), is_damaged);
        assert_eq!(backend.try_acquire(&claim).await.is_ok(), is_damaged);
        assert_eq!(backend.raise_watermark(name, 0).await.ok(), is_damaged.then_some(0));
    }
}

#[tokio::test(start_paused = true)]
async fn a_release_skips_its_read_only_soon_after_a_write_on_a_store_that_allows_it() {
    for (can_skip_read, hold, round_trips) in [(true, SECOND / 2, 1), (true, SECOND, 2), (false, SECOND / 2, 2)] {
        let mut server = Server::new(TokenSource::Clock);
        server.can_skip_read = can_skip_read;
        let backend = server.backend();
        let holder = claim("a", 30);
        grant(&backend, &holder).await.unwrap();
        sleep(hold).await;
        let start = Instant::now();
        assert_eq!(backend.release(&holder).await.unwrap(), Release::Released);
        assert_eq!(start.elapsed().as_millis(), round_trips * 2);
    }
}

#[tokio::test(start_paused = true)]
async fn a_release_that_conflicts_with_its_own_copy_has_released() {
    for can_skip_read in [true, false] {
        let mut server = Server::new(TokenSource::Clock);
        server.can_skip_read = can_skip_read;
        server.resends_releases = true;
        let backend = server.backend();
        let holder = claim("a", 30);
        grant(&backend, &holder).await.unwrap();
        assert_eq!(backend.release(&holder).await.unwrap(), Release::Released, "{can_skip_read}");
        assert_eq!(backend.release(&holder).await.unwrap(), Release::NotHeld, "{can_skip_read}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_release_without_a_read_leaves_the_next_holder_its_grant() {
    let mut server = Server::new(TokenSource::Clock);
    server.can_skip_read = true;
    let backend = server.backend();
    let other = server.backend();
    let holder = claim("a", 30);
    grant(&backend, &holder).await.unwrap();
    other.force_release(&holder.name, None).await.unwrap();
    let token = grant(&other, &claim("a", 30)).await;
    assert_eq!(backend.release(&holder).await.unwrap(), Release::NotHeld);
    assert_eq!(other.inspect(&holder.name).await.unwrap().unwrap().token, token);
}

#[test]
fn the_guarantees_follow_the_declared_durability() {
    use lock_core::{Fencing, Restart};
    use lock_record::Durability;

    for (tokens, durability, fencing, restart) in [
        (TokenSource::Revision, Some(Durability::Memory), Fencing::BestEffort, Restart::Nothing),
        (TokenSource::Revision, Some(Durability::Disk), Fencing::Durable, Restart::Everything),
        (TokenSource::Revision, Some(Durability::Consensus), Fencing::Consensus, Restart::Everything),
        (TokenSource::Revision, None, Fencing::Consensus, Restart::Everything),
        (TokenSource::Clock, Some(Durability::Memory), Fencing::ClockAssisted, Restart::Tokens),
        (TokenSource::Clock, None, Fencing::DurableClockAssisted, Restart::Everything),
    ] {
        let mut server = Server::new(tokens);
        server.properties.durability = durability;
        let declared = server.backend().capabilities();
        assert_eq!((declared.fencing, declared.restart), (fencing, restart), "{tokens:?}, {durability:?}");
        assert_eq!(declared.is_failover_safe, durability == Some(Durability::Consensus));
    }
}
