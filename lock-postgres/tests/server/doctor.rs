//! The preflight checks.
use lock_core::{Backend, Level};
use lock_lab::{USUAL_TTL, acquires};

use crate::support::{assert_finds, claim, is_held, open, sql, start, start_standby, until, url};

pub(crate) async fn settings_that_weaken_locks_are_reported() {
    let server = start(&[]).await;
    let plain = url(server.address(), "");
    let findings = open(&plain).preflight(USUAL_TTL).await;
    let checks =
        Vec::from_iter(findings.iter().filter(|finding| finding.level == Level::Good).map(|finding| finding.check));
    assert_eq!(checks, ["version", "durability", "standbys", "rights", "schema", "notifications"], "{findings:#?}");

    let asynchronous = url(server.address(), "?options=-c%20synchronous_commit%3Doff");
    assert_finds(&asynchronous, "durability", Level::Note, "synchronous_commit is off").await;
    sql(&server, "ALTER TABLE fencelock.lock_claims SET UNLOGGED").await;
    assert_finds(&plain, "durability", Level::Warning, "unlogged").await;
    sql(&server, "CREATE USER app PASSWORD 'word'").await;
    let app = format!("postgres://app:word@{}/postgres", server.address());
    assert_finds(&app, "rights", Level::Refused, "`lockctl schema`").await;

    let server = start(&["--fsync=off", "--autovacuum=off"]).await;
    assert_finds(&url(server.address(), ""), "durability", Level::Warning, "fsync is off").await;
    assert_finds(&url(server.address(), ""), "vacuum", Level::Warning, "autovacuum is off").await;
}

pub(crate) async fn standbys_and_a_second_primary_are_reported() {
    let primary = start(&[]).await;
    sql(&primary, "CREATE USER app PASSWORD 'word'; CREATE SCHEMA fencelock AUTHORIZATION app").await;
    let (standby, _replication) = start_standby(&primary).await;
    let both = format!("postgres://app:word@{},{}/postgres", standby.address(), primary.address());
    assert_finds(&both, "standbys", Level::Warning, "asynchronous standbys: 1 of 1").await;
    assert_finds(&both, "hosts", Level::Good, &primary.address().to_string()).await;
    assert_finds(&url(standby.address(), ""), "connection", Level::Refused, "is a standby").await;

    sql(&primary, "ALTER SYSTEM SET synchronous_standby_names = 'standby'").await;
    sql(&primary, "SELECT pg_reload_conf()").await;
    until(&primary, "SELECT sync_state = 'sync' FROM pg_stat_replication").await;
    assert_finds(&both, "standbys", Level::Good, "wait for synchronous").await;

    sql(&standby, "SELECT pg_promote()").await;
    let other = start(&[]).await;
    let both = format!("postgres://postgres@{},{}/postgres", other.address(), standby.address());
    assert_finds(&both, "hosts", Level::Warning, "several servers accept writes").await;
}

pub(crate) async fn lock_tables_in_another_schema_are_reported() {
    let server = start(&[]).await;
    let plain = url(server.address(), "");
    let prisma = url(server.address(), "?schema=public");
    let both = url(server.address(), "?schema=public&lock_schema=fencelock");
    acquires(&open(&prisma), &mut claim("a")).await;
    acquires(&open(&plain), &mut claim("a")).await;
    // These are the checks that a connecting client logs.
    let findings = open(&plain).quick_preflight(USUAL_TTL).await;
    assert!(
        findings.iter().any(|finding| finding.level == Level::Warning && finding.found.ends_with("in public")),
        "{findings:#?}"
    );
    assert_finds(&prisma, "schemas", Level::Warning, "also exist in fencelock").await;

    assert_finds(&both, "schemas", Level::Note, "uses \"fencelock\"").await;
    acquires(&open(&plain), &mut claim("b")).await;
    assert!(is_held(&open(&both), "b").await);
}
