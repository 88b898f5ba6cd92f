//! Forgotten clients, rehearsals and wrong configurations.
use std::time::Duration;

use lock_core::unstable::migration::{Migration, Phase, check_history};
use lock_core::unstable::quick_preflight;
use lock_core::{Backend, Claim, ErrorKind, Finding, Level, LockClient, Op};
use tokio::time::sleep;

use super::services::{BACK, COPY_WATERMARKS, FORWARD, SECOND, Services, Side, TTL, name, token};

fn warnings(findings: impl IntoIterator<Item = Finding>) -> Vec<String> {
    findings.into_iter().filter(|finding| finding.level == Level::Warning).map(|finding| finding.found).collect()
}

#[tokio::test(start_paused = true)]
async fn test_locks_are_not_outsiders() {
    let services = Services::new().await;
    let trial = Claim::on_trial().name;
    let mut guards = Vec::new();
    for name in [trial.as_str(), &format!("{trial} {{7}}"), "lockctl/token-offset", "trial of a recipe"] {
        guards.push(services.old_only(0).lock(name).await.unwrap());
    }
    assert_eq!(services.outsiders().await, ["Holds 0 trial of a recipe"]);
}

#[tokio::test(start_paused = true)]
async fn only_a_standby_of_another_configuration_is_reported() {
    let services = Services::new().await;
    let _leader = services.both().lock("a").await.unwrap();
    let _migrating = tokio::spawn(services.both().lock("a").acquire());
    sleep(SECOND).await;
    assert_eq!(services.outsiders().await, [""; 0]);
    let _forgotten = [services.old_only(0), services.new_only(0)].map(|locks| tokio::spawn(locks.lock("a").acquire()));
    sleep(SECOND).await;
    assert_eq!(services.outsiders().await, ["Waits 0 a", "Waits 1 a"]);
}

#[tokio::test(start_paused = true)]
async fn a_switch_that_only_one_service_records_is_reported_and_discarded() {
    for role in ["old", "new"] {
        let rehearsal = Services::new().await;
        rehearsal.switch().await;
        let mut services = Services::new().await;
        if role == "old" {
            services.old = rehearsal.old.clone();
        } else {
            services.new = rehearsal.new.clone();
        }
        let operator = services.operator();
        let both = services.both();
        let status = Vec::from_iter(operator.status().await.unwrap().warning);
        for findings in [status, both.preflight().await.unwrap(), quick_preflight(&both).await.unwrap()] {
            let [warning] = &warnings(findings)[..] else { panic!("expected exactly one warning") };
            assert!(warning.starts_with(&format!("only the {role} service records the phase switched")), "{warning}");
        }
        assert!(operator.discard(operator.record_name()).await.unwrap());
        assert_eq!(operator.status().await.unwrap().phase, Phase::NotSwitched);
        assert!(token(&both).await < token(&services.old_only(0)).await);

        services.switch().await;
        assert_eq!(operator.discard(operator.record_name()).await.unwrap_err().kind(), ErrorKind::InvalidConfig);
        let status = operator.status().await.unwrap();
        assert!(status.phase == Phase::Switched && status.warning.is_none());
    }
}

#[tokio::test(start_paused = true)]
async fn a_switch_does_not_adopt_an_offset_that_has_become_too_low() {
    let services = Services::new().await;
    let operator = services.operator();
    services.old.raise_watermark(operator.record_name(), 11_700).await.unwrap();
    assert_eq!(operator.switch(FORWARD, COPY_WATERMARKS).await.unwrap_err().kind(), ErrorKind::InvalidConfig);
    assert!(operator.discard(operator.record_name()).await.unwrap());
}

#[tokio::test(start_paused = true)]
async fn only_the_configuration_from_the_last_switch_passes_the_check() {
    let services = Services::new().await;
    let mut offsets = vec![0];
    let a = services.old_only(0);
    let b = services.new_only(0);
    // Switches the migration that began at `offsets[from]`. Afterwards, only the service `expected` with the newest
    // offset may pass the check.
    let mut switch = async |services: &Services, kinds, from: usize, is_back, expected: &str| {
        let migration = Migration::new(services.builders(), kinds, offsets[from]).unwrap();
        offsets.push(migration.switch(is_back, COPY_WATERMARKS).await.unwrap().token_offset);
        for (locks, kind) in [(&a, "a"), (&b, "b")] {
            for offset in &offsets {
                let is_right = kind == expected && Some(offset) == offsets.last();
                let passes = warnings(check_history(locks, kind, *offset).await).is_empty();
                assert_eq!(passes, is_right, "{kind} {offset}");
            }
        }
    };
    switch(&services, "a-b", 0, FORWARD, "b").await;
    switch(&services, "a-b", 0, BACK, "a").await;
    switch(&services, "a-b", 2, FORWARD, "b").await;
    switch(&services.swapped(), "b-a", 3, FORWARD, "a").await;
}

#[tokio::test(start_paused = true)]
async fn swapped_urls_are_reported_and_the_next_migration_is_not() {
    for (forth, back) in [("a-b", "b-a"), ("a-a", "a-a")] {
        let services = Services::new().await;
        let check = async |services: &Services, kinds, offset| {
            warnings(Migration::new(services.builders(), kinds, offset).unwrap().check_history().await.into_vec())
        };
        let migration = Migration::new(services.builders(), forth, 0).unwrap();
        let offset = migration.switch(FORWARD, COPY_WATERMARKS).await.unwrap().token_offset;
        assert_eq!(check(&services, forth, 0).await, [""; 0]);
        assert!(check(&services.swapped(), back, offset).await[0].contains("swapped"));

        let onward = Services::new().await.with_old(&services.swapped());
        assert_eq!(check(&onward, back, offset).await, [""; 0]);
        assert!(check(&onward, back, 1).await[0].contains("token_offset 1"));
        let offset = migration.switch(BACK, COPY_WATERMARKS).await.unwrap().token_offset;
        assert_eq!(check(&services, forth, offset).await, [""; 0]);
        Migration::new(services.builders(), forth, offset).unwrap().switch(FORWARD, COPY_WATERMARKS).await.unwrap();
        assert_eq!(check(&services, forth, offset).await, [""; 0]);
        assert!(check(&services, forth, 0).await[0].ends_with("has replaced this one"));
    }
}

#[tokio::test(start_paused = true)]
async fn clients_with_swapped_urls_do_not_deadlock() {
    let services = Services::new().await;
    let holder = services.both().lock("a").await.unwrap();
    let clients = [services.both(), services.swapped().both(), services.both(), services.swapped().both()];
    let waiters = clients.map(|locks| tokio::spawn(locks.lock("a").wait(TTL / 2).run(async |_| ())));
    sleep(SECOND).await;
    holder.finish().await.unwrap();
    for waiter in waiters {
        waiter.await.unwrap().unwrap();
    }
}

#[tokio::test(start_paused = true)]
async fn one_service_under_two_names_is_refused_by_every_check() {
    let services = Services::new().await;
    let services = services.swapped().with_old(&services);
    // Other clients are checking concurrently.
    let mut guards = Vec::new();
    for number in 1..64 {
        guards.push(services.old_only(0).lock(format!("trial of {number:032x}")).await.unwrap());
    }
    let refusals = quick_preflight(&services.both()).await.unwrap().into_iter().filter_map(Finding::into_error);
    let mut errors = Vec::from_iter(refusals);
    errors.extend(services.operator().switch(FORWARD, COPY_WATERMARKS).await.err());
    assert_eq!(errors.iter().filter(|error| error.to_string().contains("name the same service")).count(), 2);
    assert_eq!(services.old.list_watermarks(None).await.unwrap().items, []);
    assert!(services.old.inspect(&name(&format!("trial of {:032x}", 0))).await.unwrap().is_none());
}

#[tokio::test(start_paused = true)]
async fn a_timeout_names_the_unresponsive_service() {
    type Call = fn(LockClient) -> futures_util::future::BoxFuture<'static, lock_core::Result<()>>;
    let calls: [Call; 6] = [
        |locks| Box::pin(async move { locks.lock("a").try_acquire().await.map(drop) }),
        |locks| Box::pin(async move { locks.lock("a").wait(SECOND).await.map(drop) }),
        |locks| Box::pin(async move { locks.semaphore("s", 2).wait(SECOND).await.map(drop) }),
        |locks| Box::pin(async move { locks.lock("a").inspect().await.map(drop) }),
        |locks| Box::pin(async move { locks.list("").await.map(drop) }),
        |locks| Box::pin(async move { quick_preflight(&locks).await.map(drop) }),
    ];
    for (side, role) in [(Side::Old, "old"), (Side::New, "new")] {
        for call in calls {
            let services = Services::new().await;
            for op in [Op::TryAcquire, Op::Inspect, Op::List, Op::ReadWatermark] {
                services.side(side).hang(op);
            }
            let error = call(services.both()).await.unwrap_err().to_string();
            assert!(error.contains(&format!("no response from the {role} service")), "{error}");
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_queue_that_may_not_be_read_is_noted_and_any_other_failure_ends_the_search() {
    for (kind, is_noted) in [(ErrorKind::Unsupported, true), (ErrorKind::Denied, true), (ErrorKind::Unexpected, false)]
    {
        let services = Services::new().await;
        let _holder = services.both().lock("a").await.unwrap();
        // The holders are read first, and then the queue.
        services.old.delay_next(Op::Inspect, Duration::ZERO);
        services.old.fail_next(Op::Inspect, kind);
        let found = services.operator().outsiders().await;
        let outcome = found.map(|found| found.waiters_error.unwrap().kind()).map_err(|error| error.kind());
        assert_eq!(outcome, if is_noted { Ok(kind) } else { Err(kind) });
    }
}
