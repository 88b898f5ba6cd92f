//! The tables of `list` and `backends`, on a terminal and in a pipe.
use unicode_width::UnicodeWidthStr;

use crate::support::{Locks, done};
use crate::terminal::{at_terminal, rest};

/// Returns what lockctl prints on a terminal of this width, after checking that it fits.
async fn on_terminal(locks: &Locks, width: usize, arguments: &str) -> String {
    let (status, shown) = rest(at_terminal(locks, &format!("stty cols {width}; $LOCKCTL {arguments}"))).await;
    assert!(status == Some(0) && shown.lines().all(|line| line.width() <= width), "{shown}");
    shown.replace('\r', "")
}

/// Returns the columns at which the rows have their mode.
fn mode_columns(table: &str) -> Vec<usize> {
    let starts = table.lines().filter_map(|line| line.split_once("exclusive").or(line.split_once("MODE")));
    starts.map(|(before, _)| before.width()).collect()
}

#[tokio::test]
async fn a_list_fits_the_terminal_and_stays_aligned() {
    let locks = Locks::new();
    let names = ["a".to_owned(), "订单/4711".to_owned(), "b-".repeat(35), "c".repeat(100)];
    let label = "rebuilds the search index of all orders, which takes most of the night";
    let mut holders = Vec::new();
    for name in &names {
        holders.push(locks.holder(name, &["--label", label]).await);
    }
    let piped = done(&mut locks.lockctl(&["list"])).await.stdout;
    assert_eq!(piped.lines().count(), 5, "{piped}");
    let narrow = on_terminal(&locks, 80, "list").await;
    let wide = on_terminal(&locks, 300, "list").await;
    assert!(wide.lines().nth(1).unwrap().contains(label), "{wide}");
    for table in [&piped, &narrow, &wide] {
        let columns = mode_columns(table);
        assert!(columns.len() == 5 && columns.iter().all(|column| *column == columns[0]), "{table}");
        let joined = table.replace(['\n', ' '], "");
        assert!(names.iter().all(|name| joined.contains(name)) && joined.contains(&label.replace(' ', "")), "{table}");
    }
    assert!(narrow.contains("TOKEN is the fencing token"), "{narrow}");
}

#[tokio::test]
async fn the_backends_fit_the_terminal_and_their_values_are_explained() {
    let locks = Locks::new();
    let shown = on_terminal(&locks, 80, "backends --details").await;
    let headings = shown.lines().filter_map(|line| line.strip_prefix("scheme")).flat_map(str::split_whitespace);
    let backends = locks.json(&["backends", "--json"]).await;
    let backends = backends.as_array().unwrap();
    assert!(headings.eq(backends.iter().map(|backend| backend["scheme"].as_str().unwrap())), "{shown}");
    for backend in backends {
        for field in ["scope", "fencing", "order", "restart"] {
            let is_best_effort = field == "order" && backend["has_best_effort_order"] == true;
            let value = if is_best_effort { "best effort" } else { backend[field].as_str().unwrap() };
            assert!(shown.contains(&format!(" {value}: ")), "{field}: {shown}");
        }
    }
    on_terminal(&locks, 80, "backends --compare file memory").await;
    on_terminal(&locks, 80, "backends").await;
}

#[tokio::test]
async fn the_overview_has_one_line_for_each_setup_in_100_columns() {
    let locks = Locks::new();
    let shown = on_terminal(&locks, 100, "backends").await;
    let table = shown.split("\n\n").nth(1).unwrap();
    let results = |line: &str| line.matches("SAFE").count() + line.matches("unsafe").count();
    assert!(table.lines().skip(1).all(|line| results(line) == 5), "{shown}");
    assert!(table.contains("file:/var/lib/lockctl (one host)"), "{shown}");
    assert_eq!(done(&mut locks.lockctl(&["backends"])).await.stdout.trim(), shown.trim());
}
