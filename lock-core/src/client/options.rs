use std::sync::Arc;
use std::time::Duration;

use crate::base::excerpt;
use crate::lease::HoldOptions;
use crate::ticket::Bearer;
use crate::{Capabilities, Error, ErrorKind, Mode, Result};

/// The default TTL. It is long enough to survive a short outage of the service or the network, and short enough that a
/// crashed holder does not block the others for long.
const TTL: Duration = Duration::from_secs(30);

/// The maximum length of a label, in bytes. It is limited because the label is stored with every grant.
pub(crate) const LABEL_MAX: usize = 256;

/// How a lock is to be acquired and held. `None` means the default.
#[derive(Clone, Debug, Default)]
pub(crate) struct LockOptions {
    pub(crate) mode: Mode,
    pub(crate) ttl: Option<Duration>,
    pub(crate) wait: Option<Duration>,
    /// Whether the first request may outlast the wait.
    pub(crate) finishes_first_attempt: bool,
    /// Whether a short-lived error is retried for the client's retry period, even if the wait is shorter.
    pub(crate) retries_short_lived_errors: bool,
    /// Whether the service has just responded to the same caller. If so, the service is known to be available, and a
    /// wait that ends during the first request fails with `Timeout` instead of `Unavailable`.
    pub(crate) follows_response: bool,
    pub(crate) is_health_check: bool,
    pub(crate) label: Option<String>,
    /// The name of a periodic job, which selects the record of its last period.
    pub(crate) job: Option<Arc<str>>,
    /// Set if a detached lock is resumed instead of acquired.
    pub(crate) bearer: Option<Arc<Bearer>>,
    pub(crate) hold: HoldOptions,
}

impl LockOptions {
    pub(crate) fn ttl(&self) -> Duration {
        self.ttl.unwrap_or(TTL)
    }

    /// Lowers the default TTL to the backend's maximum.
    pub(crate) fn limit_default_ttl(&mut self, capabilities: &Capabilities) {
        if self.ttl.is_none() && capabilities.ttl_max < TTL {
            self.ttl = Some(capabilities.ttl_max);
        }
    }

    pub(crate) fn delays_release(&self) -> bool {
        !self.hold.min_hold.is_zero()
    }

    /// Rejects options that are invalid, or that the backend does not support.
    pub(crate) fn check(&self, capabilities: &Capabilities) -> Result<()> {
        let invalid = |message| Err(Error::new(ErrorKind::InvalidConfig, message));
        if self.mode == Mode::Shared && capabilities.takeover_delay.is_some() {
            let message = "shared locks are not supported with takeover_delay; use an exclusive lock or a semaphore";
            return Err(Error::new(ErrorKind::Unsupported, message));
        }
        if self.mode == Mode::Shared && !capabilities.can_share {
            return Err(Error::unsupported("shared locks"));
        }
        if let Some(ttl) = self.ttl {
            check_ttl(ttl, capabilities)?;
        }
        if let Some(label) = &self.label
            && (label.len() > LABEL_MAX || label.contains(char::is_control))
        {
            return invalid(format!(
                "invalid label \"{}\" ({} bytes): expected at most {LABEL_MAX} bytes and no control characters",
                excerpt(label),
                label.len(),
            ));
        }
        match self.hold.max_hold {
            Some(max) if max.is_zero() || max < self.hold.min_hold => {
                let min = self.hold.min_hold;
                invalid(format!("invalid max_hold {max:?}: expected more than zero and at least min_hold ({min:?})"))
            }
            _ => Ok(()),
        }
    }
}

/// Fails with `InvalidConfig` if `ttl` is outside the backend's range.
pub(crate) fn check_ttl(ttl: Duration, capabilities: &Capabilities) -> Result<()> {
    let min = capabilities.shortest_ttl();
    let max = capabilities.ttl_max;
    if (min..=max).contains(&ttl) {
        return Ok(());
    }
    let reason = if ttl > max && capabilities.takeover_delay == Some(max) {
        "; a longer TTL needs a longer takeover_delay"
    } else if ttl > max && capabilities.has_lock_delay {
        " for this backend; a longer TTL needs a longer lock_delay"
    } else {
        " for this backend"
    };
    let message = format!("invalid TTL {ttl:?}: expected {min:?} to {max:?}{reason}");
    Err(Error::new(ErrorKind::InvalidConfig, message))
}
