//! The response to `INFO`.

/// Lines of the form `field:value`. Hosted services omit some of the fields.
#[derive(Debug)]
pub(crate) struct Info(pub(crate) String);

impl Info {
    pub(crate) fn get(&self, field: &str) -> Option<&str> {
        self.0.lines().find_map(|line| line.trim_end().strip_prefix(field)?.strip_prefix(':'))
    }
}
