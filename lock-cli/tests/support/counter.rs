//! Many processes increment a counter under one lock, and no update may be lost.

use std::fs;
use std::time::Duration;

use super::{Locks, TEST_TIMEOUT, done, within};

pub(crate) const PROCESSES: usize = 8;
pub(crate) const ROUNDS: usize = 25;

/// Logs its entry, and whether the previous holder still runs. Then it reads a number, sleeps, and writes the number
/// plus one. If `KILL` is set, it skips the write, kills its lockctl (the parent of its watchdog) and keeps running.
const ADD_ONE: &str = r#"
    uptime() { cut -d' ' -f1 /proc/uptime; }
    cd "$DIRECTORY" || exit
    set -- $(grep '^enter' log | tail -n 1)
    if [ $# -gt 0 ] && grep -qs "LOCK_OWNER=$4" "/proc/$3/environ"; then echo "overlap $3 $$" >>log; fi
    echo "enter $LOCK_TOKEN $$ $LOCK_OWNER $(uptime)" >>log
    number=$(cat counter)
    sleep 0.002
    if [ -n "$KILL" ]; then
        echo "kill $(uptime)" >>log
        kill -KILL "$(cut -d' ' -f4 "/proc/$PPID/stat")"
        exec sleep 1000
    fi
    echo $((number + 1)) >counter
"#;

/// The result of many processes that count.
pub(crate) struct Count {
    number: usize,
    tokens: Vec<u64>,
    overlaps: Vec<String>,
    /// The time from each kill to the next entry.
    pub(crate) recovery_times: Vec<Duration>,
}

/// Lets `PROCESSES` times `ROUNDS` processes count, of which some are killed.
pub(crate) async fn count(locks: &Locks, ttl: &'static str, is_killed: fn(usize) -> bool) -> Count {
    fs::write(locks.path("counter"), "0\n").unwrap();
    fs::write(locks.path("log"), "").unwrap();
    let series = (0..PROCESSES).map(|process| {
        let runs: Vec<_> = (0..ROUNDS)
            .map(|round| {
                let killed = is_killed(process + round * PROCESSES);
                let mut run = locks.run("counter", &["--ttl", ttl], ADD_ONE);
                run.env("DIRECTORY", locks.path("")).env("KILL", if killed { "yes" } else { "" });
                (killed, run)
            })
            .collect();
        tokio::spawn(async move {
            for (killed, mut run) in runs {
                let done = done(&mut run).await;
                assert_eq!(done.status, if killed { None } else { Some(0) }, "{done:?}");
            }
        })
    });
    for series in series.collect::<Vec<_>>() {
        within(10 * TEST_TIMEOUT, series).await.unwrap();
    }
    let number = fs::read_to_string(locks.path("counter")).unwrap().trim_end().parse().unwrap();
    let mut count = Count { number, tokens: Vec::new(), overlaps: Vec::new(), recovery_times: Vec::new() };
    let mut killed_at = None;
    for line in fs::read_to_string(locks.path("log")).unwrap().lines() {
        match line.split(' ').collect::<Vec<_>>()[..] {
            ["enter", token, _, _, at] => {
                count.tokens.push(token.parse().unwrap());
                if let Some(killed_at) = killed_at.take() {
                    count.recovery_times.push(seconds(at).saturating_sub(killed_at));
                }
            }
            ["kill", at] => killed_at = Some(seconds(at)),
            _ => count.overlaps.push(line.to_owned()),
        }
    }
    count
}

fn seconds(text: &str) -> Duration {
    Duration::from_secs_f64(text.parse().unwrap())
}

impl Count {
    pub(crate) fn assert_exclusive(&self, number: usize) {
        assert_eq!(self.overlaps, [""; 0]);
        assert_eq!(self.tokens.len(), PROCESSES * ROUNDS);
        assert!(self.tokens.is_sorted_by(|earlier, later| earlier < later), "{:?}", self.tokens);
        assert_eq!(self.number, number);
    }
}
