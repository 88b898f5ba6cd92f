//! The error that a client reports if it reaches no quorum.
use lock_core::{Backend, Error, ErrorKind};

use super::stub::{Stub, backend, error, three};
use super::{claim, ms, name, token};
use crate::instance::Answer;

fn down() -> Stub {
    Stub::failing(error(ErrorKind::Unavailable))
}

async fn failed_extension(servers: &[Stub]) -> Error {
    let mut claim = claim();
    claim.token = token(1);
    backend(servers).extend(&claim).await.unwrap_err()
}

#[tokio::test(start_paused = true)]
async fn an_error_is_permanent_only_if_the_other_servers_are_no_majority() {
    let denied = || Stub::failing(error(ErrorKind::Denied));
    for (third, kind) in [(down(), ErrorKind::Unavailable), (denied(), ErrorKind::Denied)] {
        let servers = [denied(), denied(), third, Stub::new(), Stub::new()];
        assert_eq!(failed_extension(&servers).await.kind(), kind);
        assert_eq!(backend(&servers).inspect(&name()).await.unwrap_err().kind(), kind);
    }
}

#[tokio::test(start_paused = true)]
async fn an_outage_is_short_lived_unless_every_missing_server_has_a_lasting_error() {
    let refused = || Stub::failing(error(ErrorKind::Unavailable).lasting());
    for (second, is_short_lived) in [(refused(), false), (down(), true), (Stub::unresponsive(), true)] {
        assert_eq!(failed_extension(&[refused(), second, Stub::new()]).await.is_short_lived(), is_short_lived);
    }
}

#[tokio::test(start_paused = true)]
async fn a_call_had_no_effect_only_if_it_had_none_on_any_server() {
    let unsent = || Stub::failing(error(ErrorKind::Unavailable).without_effect());
    for (third, had_no_effect) in [(unsent(), true), (down(), false), (Stub::new(), false)] {
        assert_eq!(failed_extension(&[unsent(), unsent(), third]).await.had_no_effect(), had_no_effect);
    }
}

#[tokio::test(start_paused = true)]
async fn the_message_says_what_the_quorum_lacks() {
    for (second, expected) in [
        (down(), "1 of 3 servers responded"),
        (Stub::scripted([Ok(Answer::No(None))]), "1 of 3 servers agreed"),
        (Stub { uptime: ms(45_000), ..Stub::new() }, "(another 15 s)"),
    ] {
        let error = failed_extension(&[Stub::new(), second, down()]).await;
        assert!(error.to_string().contains(expected), "{error}");
    }
    let error = backend(&[Stub::new(), down(), down()]).inspect(&name()).await.unwrap_err();
    assert!(error.to_string().contains("2 of 3 servers failed"), "{error}");
}

#[tokio::test(start_paused = true)]
async fn both_preflights_report_an_outage() {
    let backend = backend(&three(down));
    for mut findings in [backend.preflight(ms(1000)).await, backend.quick_preflight(ms(1000)).await] {
        assert_eq!(findings.remove(0).into_error().unwrap().kind(), ErrorKind::Unavailable);
    }
}
