//! How the operator's commands treat the records of this migration and of others.
use lock_core::unstable::migration::{Migration, Phase, check_history, discard};
use lock_core::{Backend, ErrorKind, Op};
use tokio::time::sleep;

use super::services::{BACK, COPY_WATERMARKS, FORWARD, MARGIN, RECORD, SECOND, Services, Side, TTL, name};

/// The watermark of a migration that has been checked, but not switched.
const NOT_SWITCHED: u64 = 1;

/// Returns services that both store the record `id`.
async fn with_record(id: &str, watermark: u64) -> Services {
    let services = Services::new().await;
    services.backend().raise_watermark(&name(&format!("lockctl/migration/{id}")), watermark).await.unwrap();
    services
}

#[tokio::test(start_paused = true)]
async fn a_migration_that_is_not_switched_neither_fixes_an_offset_nor_replaces_another() {
    let services = with_record(&format!("b-c/{MARGIN}"), NOT_SWITCHED).await;
    assert!(check_history(&services.old_only(0), "b", 0).await.is_none());
    services.backend().raise_watermark(&name(RECORD), 10_001).await.unwrap();
    let findings = services.operator().check_history().await;
    assert!(findings.tokens.is_none(), "{findings:?}");
}

#[tokio::test(start_paused = true)]
async fn urls_are_swapped_only_if_both_kinds_are_and_the_remedy_depends_on_the_phase() {
    for (id, watermark, remedy) in [
        ("b-a/0", NOT_SWITCHED, Some("give all clients one order")),
        ("b-a/0", 10_001, Some("to undo that migration")),
        ("b-c/0", NOT_SWITCHED, None),
        ("c-a/0", NOT_SWITCHED, None),
    ] {
        let services = with_record(id, watermark).await;
        let finding = Migration::new(services.builders(), "a-b", 0).unwrap().check_history().await.other;
        let first_clause = finding.as_ref().and_then(|finding| finding.remedy.split([',', ';']).next());
        assert_eq!(first_clause, remedy, "{id}, {watermark}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_discard_reports_whether_there_was_a_record() {
    let operator = with_record("memory/0", NOT_SWITCHED).await.operator();
    for had_record in [true, false] {
        assert_eq!(operator.discard(&name(RECORD)).await.unwrap(), had_record);
    }
}

#[tokio::test(start_paused = true)]
async fn a_failed_discard_names_the_service_only_if_there_are_two() {
    let services = Services::new().await;
    let clients = [services.old_only(0), services.new_only(0)];
    for (clients, is_named) in [(&clients[..], true), (&clients[1..], false)] {
        services.new.fail_next(Op::ClearWatermark, ErrorKind::Denied);
        let error = discard(clients, 0, &name(RECORD)).await.unwrap_err().to_string();
        assert_eq!(error.contains(" service: "), is_named, "{error}");
        assert_eq!(error.starts_with("new service: "), is_named, "{error}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_switch_that_is_writing_its_second_copy_causes_no_warning() {
    let services = Services::new().await;
    let operator = services.operator();
    services.old.raise_watermark(&name(RECORD), 10_001).await.unwrap();
    let (status, _) = tokio::join!(operator.status(), async {
        sleep(SECOND / 10).await;
        services.new.raise_watermark(&name(RECORD), 10_001).await.unwrap()
    });
    assert!(status.unwrap().warning.is_none());
}

#[tokio::test(start_paused = true)]
async fn a_client_and_an_operator_get_their_own_remedies_for_a_missing_copy() {
    let services = Services::new().await;
    services.old.raise_watermark(&name(RECORD), 10_001).await.unwrap();
    let backend = services.backend();
    assert!(backend.quick_preflight(TTL).await[0].remedy.starts_with("this client follows that record"));
    assert!(backend.preflight(TTL).await[0].remedy.contains("run `lockctl migrate switch` again"));
}

#[tokio::test(start_paused = true)]
async fn a_single_copy_with_a_low_offset_does_not_prevent_a_switch_to_the_other_service() {
    for (watermark, is_back, phase) in [(11_700, BACK, Phase::SwitchedBack), (20_000, FORWARD, Phase::Switched)] {
        let services = Services::new().await;
        services.old.raise_watermark(&name(RECORD), watermark).await.unwrap();
        assert_eq!(services.operator().switch(is_back, COPY_WATERMARKS).await.unwrap().phase, phase);
    }
}

#[tokio::test(start_paused = true)]
async fn a_rollback_before_any_switch_records_no_offset() {
    let services = Services::new().await;
    let operator = Migration::new(services.builders(), "memory", 5 * MARGIN).unwrap();
    let status = operator.switch(BACK, COPY_WATERMARKS).await.unwrap();
    assert_eq!((status.phase, status.token_offset), (Phase::NotSwitched, 5 * MARGIN));
    assert_eq!(services.backend().raise_watermark(operator.record_name(), 0).await.unwrap(), NOT_SWITCHED);
}

#[tokio::test(start_paused = true)]
async fn only_a_timeout_is_blamed_on_another_switch() {
    for side in Side::BOTH {
        let services = Services::new().await;
        let _other_switch = services.side(side).hold_elsewhere("lockctl/migration").await;
        services.side(side).fail_next(Op::TryAcquire, ErrorKind::Denied);
        for (kind, is_blamed) in [(ErrorKind::Denied, false), (ErrorKind::Timeout, true)] {
            let error = services.operator().switch(FORWARD, COPY_WATERMARKS).await.unwrap_err();
            assert_eq!(error.kind(), kind);
            assert_eq!(error.to_string().ends_with("; another switch is running"), is_blamed, "{error}");
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_closed_operator_cannot_switch() {
    let operator = Services::new().await.operator();
    operator.close(SECOND).await;
    assert_eq!(operator.switch(FORWARD, COPY_WATERMARKS).await.unwrap_err().kind(), ErrorKind::Closed);
}
