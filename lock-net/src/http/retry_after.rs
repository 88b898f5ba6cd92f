use std::time::{Duration, SystemTime};

use hyper::HeaderMap;
use hyper::header::{DATE, HeaderValue, RETRY_AFTER};
use lock_core::Clock;

const MAX_DELAY: Duration = Duration::from_secs(60);

/// Returns the delay that a response requests, up to one minute.
pub fn retry_after(headers: &HeaderMap) -> Option<Duration> {
    let value = headers.get(RETRY_AFTER)?;
    let delay = match parse_date(value) {
        Some(time) => {
            // The time is on the server's clock, which can differ from ours.
            let now = headers.get(DATE).and_then(parse_date).unwrap_or_else(Clock::wall);
            time.duration_since(now).ok()?
        }
        None => Duration::from_secs(value.to_str().ok()?.parse().ok()?),
    };
    if delay.is_zero() { None } else { Some(delay.min(MAX_DELAY)) }
}

fn parse_date(value: &HeaderValue) -> Option<SystemTime> {
    httpdate::parse_http_date(value.to_str().ok()?).ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_delay_is_in_seconds_or_a_time_on_the_servers_clock() {
        let date = Some("Sun, 06 Nov 1994 08:49:37 GMT");
        for (value, date, expected) in [
            ("7", None, Some(7)),
            ("0", None, None),
            ("3600", None, Some(60)),
            ("soon", None, None),
            ("Sun, 06 Nov 1994 08:49:42 GMT", date, Some(5)),
            ("Sunday, 06-Nov-94 08:49:42 GMT", date, Some(5)),
            ("Sun, 06 Nov 1994 08:49:30 GMT", date, None),
            ("Sun, 06 Nov 1994 08:49:42 GMT", None, None),
            ("Fri, 01 Jan 2100 00:00:00 GMT", None, Some(60)),
        ] {
            let mut headers = HeaderMap::from_iter([(RETRY_AFTER, HeaderValue::from_static(value))]);
            headers.extend(date.map(|date| (DATE, HeaderValue::from_static(date))));
            assert_eq!(retry_after(&headers), expected.map(Duration::from_secs), "{value}");
        }
    }
}
