//! A read returns the latest committed write.
use std::cell::Cell;
use std::time::Duration;

use tokio::time::sleep;

use crate::Trial;
use crate::suite::case::cases;

cases! { "store":
    a_read_returns_the_latest_write_of_any_client since 8,
}

async fn a_read_returns_the_latest_write_of_any_client(t: &Trial) {
    const RULE: &str = "a read must return the latest committed write, never the state of a cache or a replica";

    let writer = t.store_client().await;
    let reader = t.store_client().await;
    for number in 0..10 {
        let key = t.key(number);
        let is_done = Cell::new(false);
        // Read continuously, to provoke stale reads. Whenever a write commits, a store with a cache then has the
        // previous state cached. A store that merges concurrent reads may have an older read in flight, which a later
        // read could join.
        let polls = async {
            while !is_done.get() {
                reader.read(&key).await;
                sleep(Duration::from_millis(1)).await;
            }
        };
        let writes = async {
            let mut state = reader.reads(&key, None, RULE).await;
            for _ in 0..4 {
                state = Some(writer.writes(&key, state.as_ref()).await);
                reader.reads(&key, state.as_ref(), RULE).await;
            }
            is_done.set(true);
        };
        tokio::join!(polls, writes);
    }
}
