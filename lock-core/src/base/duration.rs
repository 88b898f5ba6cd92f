//! The duration syntax of flags, configuration fields and URL options.
use std::time::Duration;

/// Why a text is not a duration.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum DurationError {
    /// The text uses the unit `M`, which could mean minutes or months.
    #[error("the unit M is ambiguous: write m for minutes, as in \"5m\", or spell out months")]
    Ambiguous,
    /// The text is malformed or out of range.
    #[error("expected seconds, or a duration such as \"500ms\" or \"30s\"")]
    Invalid,
}

/// Parses a number of seconds, or terms with case-insensitive units such as `1m 30S`.
///
/// # Errors
///
/// See [`DurationError`].
pub fn parse_duration(text: &str) -> Result<Duration, DurationError> {
    let mut rest = text.trim();
    if let Ok(seconds) = rest.parse() {
        return Duration::try_from_secs_f64(seconds).map_err(|_| DurationError::Invalid);
    }
    // Parse each term separately and add them up here, because humantime can panic when the sum overflows.
    let mut total = Duration::ZERO;
    loop {
        let unit_start = rest.find(char::is_alphabetic).ok_or(DurationError::Invalid)?;
        let (number, after_number) = rest.split_at(unit_start);
        let unit_end = after_number.find(|c: char| !c.is_alphabetic()).unwrap_or(after_number.len());
        let (unit, tail) = after_number.split_at(unit_end);
        let term = format!("{number}{}", unit.to_ascii_lowercase());
        let duration = humantime::parse_duration(&term).map_err(|_| DurationError::Invalid)?;
        total = total.checked_add(duration).ok_or(DurationError::Invalid)?;
        if unit == "M" {
            return Err(DurationError::Ambiguous);
        }
        if tail.is_empty() {
            return Ok(total);
        }
        rest = tail;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn numbers_are_seconds_and_units_ignore_case() {
        for (text, millis) in [
            ("30", 30_000),
            ("0", 0),
            (" 1.5 ", 1500),
            ("30S", 30_000),
            ("1H", 3_600_000),
            ("500MS", 500),
            ("1 Min 30 Sec", 90_000),
            ("1m30s", 90_000),
            ("2000µs", 2),
            ("1month", 2_630_016_000),
        ] {
            assert_eq!(parse_duration(text), Ok(Duration::from_millis(millis)), "{text}");
        }
    }

    #[test]
    fn ambiguous_and_malformed_durations_are_refused() {
        for text in ["5M", "5 M", "1H30M", "1M30S"] {
            assert_eq!(parse_duration(text), Err(DurationError::Ambiguous), "{text}");
        }
        for text in ["", "M", "-1", "nan", "inf", "1m30", "1,5", "18446744073709551615s 1000ms"] {
            assert_eq!(parse_duration(text), Err(DurationError::Invalid), "{text}");
        }
    }
}
