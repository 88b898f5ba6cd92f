//! Watermarks on servers that disagree, are slow, or fail.
use lock_core::{Backend, ErrorKind};

use super::stub::{Call, ROUND_TRIP, Stub, backend, error, three};
use super::{ms, name, timed};

fn slow() -> Stub {
    Stub { round_trip: ms(1000), ..Stub::new() }
}

#[tokio::test(start_paused = true)]
async fn the_highest_value_is_written_back_only_if_a_server_lacks_it() {
    for (values, raised_to) in [([5, 5, 5], vec![0]), ([4, 4, 5], vec![0, 5])] {
        let servers = values.map(|value| Stub { watermark: Ok(value), ..Stub::new() });
        assert_eq!(backend(&servers).raise_watermark(&name(), 0).await.unwrap(), 5);
        assert_eq!(servers[0].calls(), Vec::from_iter(raised_to.into_iter().map(Call::RaiseWatermark)));
    }
}

#[tokio::test(start_paused = true)]
async fn a_raise_waits_for_a_slow_majority_but_only_briefly_for_a_slow_minority() {
    for (servers, expected) in [(three(slow), ms(1000)), ([Stub::new(), Stub::new(), slow()], ROUND_TRIP + ms(500))] {
        let (value, elapsed) = timed(backend(&servers).raise_watermark(&name(), 1)).await;
        assert_eq!((value.unwrap(), elapsed), (1, expected));
    }
}

#[tokio::test(start_paused = true)]
async fn a_deletion_needs_every_server_and_also_removes_an_invalid_value() {
    for (third, is_deleted) in [
        (Stub { watermark: Ok(1), ..slow() }, true),
        (Stub::failing(error(ErrorKind::Denied)), true),
        (Stub::failing(error(ErrorKind::Unavailable)), false),
    ] {
        let result = backend(&[Stub::new(), Stub::new(), third.clone()]).clear_watermark(&name()).await;
        assert_eq!(result.is_ok(), is_deleted, "{result:?}");
        assert_eq!(third.calls().contains(&Call::ClearWatermark), is_deleted);
    }
}
