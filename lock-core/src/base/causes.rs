use std::iter;

use super::text::one_line;

/// Returns the message of `error` on one line, followed by the message of each cause. A cause is left out if the text
/// already contains its message.
pub fn with_causes(error: &dyn std::error::Error) -> String {
    let message = |error: &dyn std::error::Error| one_line(&error.to_string());
    let mut text = message(error);
    for cause in iter::successors(error.source(), |cause| cause.source()).map(message) {
        if !text.contains(&cause) {
            text = format!("{text}: {cause}");
        }
    }
    text
}
