//! Formats a holder as text or JSON.

use std::time::Duration;

use humantime::format_duration;
use lock_core::internal::{printable, quoted, truncate};
use lock_core::{Clock, Holder, Mode};
use serde_json::{Value, json};

/// Returns a holder as JSON. A field that the service does not report is null.
pub(crate) fn to_json(holder: &Holder) -> Value {
    json!(holder)
}

/// Returns a lock as JSON, or null if it has no holder. The object has the fields of the first holder, and an array of
/// all holders under the key `holders`.
pub(crate) fn lock_to_json(holders: &[Holder]) -> Value {
    let Some(first) = holders.first() else { return Value::Null };
    let mut lock = to_json(first);
    lock["holders"] = json!(holders);
    lock
}

/// Returns the holder's identity: `pid 15037 on app-3 ("reindex orders")`.
pub(crate) fn identify(holder: &Holder) -> String {
    let mut words = Vec::new();
    if let Some(pid) = holder.pid {
        words.push(format!("pid {pid}"));
    }
    if let Some(host) = holder.host.as_deref()
        && !host.is_empty()
    {
        words.push(format!("on {}", field(host)));
    }
    if let Some(label) = holder.label.as_deref() {
        words.push(format!("(\"{}\")", field(label)));
    }
    if words.is_empty() {
        words.push(format!("owner {}", field(&holder.owner)));
    }
    words.join(" ")
}

/// Returns the holder's identity and age: `pid 15037 on app-3 ("reindex orders") for 2m13s`.
pub(crate) fn describe(holder: &Holder) -> String {
    let mut text = identify(holder);
    if holder.mode == Mode::Shared {
        text += " in shared mode";
    }
    if let Some(age) = age(holder) {
        text += &format!(" for {}", in_short(age));
    }
    if let Some(service) = holder.only_on {
        text += &format!(", only on the {service}");
    }
    text
}

/// Like [`describe`], with the fencing token.
pub(crate) fn describe_with_token(holder: &Holder) -> String {
    let mut text = describe(holder);
    if let Some(token) = holder.token {
        text += &format!("; fencing token {token}");
    }
    text
}

/// Returns the line that `inspect` prints for a holder.
pub(crate) fn describe_lock(holder: &Holder) -> String {
    let mut text = format!("{} is held by {}", quoted(holder.name.as_str()), describe_with_token(holder));
    if let Some(remaining) = holder.remaining {
        text += &format!("; expires in {} unless extended", in_short(remaining));
    }
    text
}

/// Returns the time since the grant. This compares the clocks of two hosts, so it returns zero if the other clock is so
/// far ahead that the grant seems to be in the future.
pub(crate) fn age(holder: &Holder) -> Option<Duration> {
    holder.since.map(|since| Clock::wall().duration_since(since).unwrap_or_default())
}

/// Formats a duration with its two largest units: `2m13s`.
pub(crate) fn in_short(time: Duration) -> String {
    let seconds = format_duration(Duration::from_secs(time.as_secs())).to_string();
    seconds.split(' ').take(2).collect()
}

/// Returns the time of the grant, formatted as in the JSON output.
pub(crate) fn since(holder: &Holder) -> Option<String> {
    to_json(holder)["since"].as_str().map(str::to_owned)
}

/// Formats stored text for a terminal, and truncates it to 256 bytes. That is the limit for a label, so longer text can
/// only have been stored by another program.
pub(crate) fn field(text: &str) -> String {
    printable(&truncate(text, 256))
}

pub(crate) fn to_millis(duration: Duration) -> u64 {
    u64::try_from(duration.as_millis()).unwrap_or(u64::MAX)
}

/// Rounds down to whole milliseconds, for display.
pub(crate) fn rounded(duration: Duration) -> Duration {
    Duration::from_millis(to_millis(duration))
}

#[cfg(test)]
mod tests {
    use std::time::UNIX_EPOCH;

    use lock_core::{FencingToken, LockName};

    use super::*;

    #[test]
    fn what_is_not_known_is_null() {
        let holder = Holder::new(LockName::new("a").unwrap(), "somebody").with_token(FencingToken::new(7).unwrap());
        let json = to_json(&holder);
        assert_eq!((&json["name"], &json["token"], &json["pid"]), (&json!("a"), &json!(7), &Value::Null));
        assert_eq!(describe(&holder), "owner somebody");
    }

    #[test]
    fn a_holder_can_not_write_to_the_terminal() {
        let holder = Holder::new(LockName::new("a").unwrap(), "\u{1b}[2J");
        assert_eq!(describe(&holder), r"owner \u{1b}[2J");
    }

    #[test]
    fn a_time_that_cannot_be_formatted_is_null() {
        let mut holder = Holder::new(LockName::new("a").unwrap(), "other");
        for time in [UNIX_EPOCH - Duration::from_secs(1), UNIX_EPOCH + Duration::from_secs(1 << 40)] {
            holder.since = Some(time);
            assert_eq!(to_json(&holder)["since"], Value::Null);
        }
    }
}
