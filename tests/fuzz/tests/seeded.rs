//! Each fuzz target on a fixed sequence of mutations of its seeds.
use fastrand::Rng;

/// The seeds are one per line, with `\n` for a line break.
fn check_mutations(target: &str, seeds: &str, count: usize) {
    let seeds: Vec<_> = seeds.lines().map(|seed| seed.replace(r"\n", "\n").into_bytes()).collect();
    let tokens: Vec<_> = include_str!("../seeds/dictionary").lines().map(|token| token.trim_matches('"')).collect();
    let mut rng = Rng::with_seed(1);
    for round in 0..count {
        let mut input = seeds[round % seeds.len()].clone();
        // The first pass checks the seeds themselves.
        for _ in 0..(round / seeds.len()) % 4 {
            let start = rng.usize(..=input.len());
            let end = input.len().min(start + rng.usize(..4));
            let replacement =
                if rng.bool() { tokens[rng.usize(..tokens.len())].into() } else { vec![rng.u8(..); rng.usize(..2)] };
            input.splice(start..end, replacement);
        }
        let result = std::panic::catch_unwind(|| lock_fuzz::check(target, &input));
        assert!(result.is_ok(), "failed on {}", input.escape_ascii());
    }
}

#[test]
fn no_url_panics_or_shows_a_planted_secret() {
    check_mutations("url", include_str!("../seeds/url"), 20_000);
}

#[test]
fn no_configuration_panics_or_shows_a_planted_secret() {
    check_mutations("config", include_str!("../seeds/config"), 3000);
}

#[test]
fn no_redis_etcd_or_zookeeper_record_panics() {
    check_mutations("record", include_str!("../seeds/record"), 20_000);
}

#[test]
fn no_file_record_panics_or_reuses_a_token() {
    check_mutations("file", include_str!("../seeds/file"), 1000);
}

#[test]
fn no_kubeconfig_panics_or_shows_a_planted_secret() {
    check_mutations("kubeconfig", include_str!("../seeds/kubeconfig"), 1000);
}

#[test]
fn no_json_record_or_lease_panics_or_admits_a_second_holder() {
    check_mutations("json", include_str!("../seeds/json"), 3000);
}

#[test]
fn no_mysql_response_panics_or_shows_the_password() {
    check_mutations("mysql", include_str!("../seeds/mysql"), 500);
}
