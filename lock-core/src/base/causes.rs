use std::iter;

/// Returns the message of `error` on one line, followed by the message of each cause. A cause is left out if the text
/// already contains its message.
pub fn with_causes(error: &dyn std::error::Error) -> String {
    let one_line = |error: &dyn std::error::Error| error.to_string().replace(char::is_control, " ");
    let mut text = one_line(error);
    for cause in iter::successors(error.source(), |cause| cause.source()).map(one_line) {
        if !text.contains(&cause) {
            text = format!("{text}: {cause}");
        }
    }
    text
}
