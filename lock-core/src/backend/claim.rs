use std::borrow::Cow;
use std::fmt;
use std::str::FromStr;
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use crate::base::Lazy;
use crate::{
    Attempt, Backend, Clock, Error, ErrorKind, Extension, FencingToken, LockName, OwnerId, Release, Result,
    report_progress,
};

/// The name prefix of a trial lock, which the preflight acquires to test the service. The rest of the name is 32
/// hexadecimal digits.
pub(crate) const TRIAL_PREFIX: &str = "trial of ";

/// How many names a trial lock that is acquired again and again can have. The number is limited because some backends
/// keep data for each name that was ever locked.
pub(crate) const TRIAL_NAMES: u8 = 64;

/// Returns one of those names.
pub(crate) fn trial_name(number: u8) -> String {
    format!("{TRIAL_PREFIX}{number:032x}")
}

/// What a claim is made for. Its name does not show that, since an application could choose the name of a trial lock.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Purpose {
    Application,
    Preflight,
    HealthCheck,
}

/// One owner's request for a lock, together with its current state. It is passed to every call for that acquisition.
///
/// The core creates and updates the claim, and the backend reads it. It contains everything that a call needs, so a
/// backend can return the correct result without any cached state.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Claim {
    /// The lock's name.
    pub name: LockName,
    /// The claim's unique owner ID. Each acquisition is a new claim with a new owner.
    pub owner: OwnerId,
    /// The kind of access that the claim requests.
    pub mode: Mode,
    /// The requested TTL: how long a grant lasts without further calls.
    pub ttl: Duration,
    /// Whether the claim may join the service's queue. If not, it must leave no state behind when it is refused.
    pub may_queue: bool,
    /// Information about the requesting process, shown when the lock is inspected.
    pub about: About,
    /// Whether the outcome of an earlier call for this claim is unknown: it may have taken effect, or may take effect
    /// later. If so, `place` may be stale, and the backend must look up the claim by its owner.
    pub unsure: bool,
    /// Whether this call is an extension that is sent in the last eighth of the lease. If it fails, there might be no
    /// time for a retry.
    #[doc(hidden)]
    pub is_last_retry: bool,
    /// For an extension, the TTL of the lease that depends on it. See [`schedule_ttl`](Self::schedule_ttl).
    pub(crate) lease_ttl: Duration,
    /// How much longer the caller is willing to wait for the lock. It is set for an acquire that is allowed to queue.
    #[doc(hidden)]
    pub remaining_wait: Duration,
    /// The fencing token, once the lock has been granted.
    pub token: Option<FencingToken>,
    /// The highest fencing token that the client has seen for this name. A new grant must have a higher one.
    pub above: Option<FencingToken>,
    /// The claim's [`Place`], from the backend's last response.
    pub place: Option<Place>,
    /// When the claim was created, by this host's wall clock.
    pub(crate) created: SystemTime,
    pub(crate) purpose: Purpose,
}

impl Claim {
    /// Creates a claim with a random owner. The claim is not allowed to queue.
    pub fn new(name: LockName, ttl: Duration) -> Self {
        Self::of(OwnerId::random(), About::this_process(), name, ttl)
    }

    pub(crate) fn of(owner: OwnerId, about: About, name: LockName, ttl: Duration) -> Self {
        Self {
            name,
            owner,
            mode: Mode::Exclusive,
            ttl,
            may_queue: false,
            created: about.since,
            about,
            unsure: false,
            is_last_retry: false,
            lease_ttl: Duration::MAX,
            remaining_wait: Duration::MAX,
            token: None,
            above: None,
            place: None,
            purpose: Purpose::Application,
        }
    }

    /// Creates a claim on a trial lock: a lock with a random name, which [`preflight`](Backend::preflight) can use to
    /// check that the service permits lock operations. Never use a trial lock to protect a resource, since a backend
    /// may grant it even during a [lock delay](crate::Capabilities::has_lock_delay).
    pub fn on_trial() -> Self {
        let name = LockName::new(format!("{TRIAL_PREFIX}{}", OwnerId::random())).expect("the name is valid");
        // The TTL is short, in case the release fails.
        Self { purpose: Purpose::Preflight, ..Self::new(name, Duration::from_secs(10)) }
    }

    /// Returns whether [`on_trial`](Self::on_trial) or a health check has created the claim.
    #[doc(hidden)]
    pub fn is_trial(&self) -> bool {
        self.purpose != Purpose::Application
    }

    /// Returns whether a [health check](crate::LockClient::check_health) has created the claim. Its lock protects
    /// nothing, so a backend need not store the grant. It must fail if it would reject an application's claim.
    #[doc(hidden)]
    pub fn is_health_check(&self) -> bool {
        self.purpose == Purpose::HealthCheck
    }

    /// Returns the TTL from which the retries of this call are scheduled, for a backend that may delay it for seconds.
    /// It is below the requested TTL if the lease also depends on a shorter grant, as in a migration or for a ticket.
    #[doc(hidden)]
    pub fn schedule_ttl(&self) -> Duration {
        self.ttl.min(self.lease_ttl)
    }

    /// Returns the information to store with a waiter. Its `since` field is the time at which the wait began.
    #[doc(hidden)]
    pub fn about_waiter(&self) -> About {
        About { since: self.created, ..self.about.clone() }
    }

    /// Calls the method of `backend` that acquires a lock in this claim's mode.
    #[doc(hidden)]
    pub fn try_acquire_on<'a>(&'a self, backend: &'a dyn Backend) -> impl Future<Output = Result<Attempt>> + Send + 'a {
        match self.mode {
            Mode::Exclusive => backend.try_acquire(self),
            Mode::Shared => backend.try_acquire_shared(self),
        }
    }

    /// Acquires, extends and releases the lock. If the service rejects one of these operations, this reveals it before
    /// the application depends on that operation.
    ///
    /// # Errors
    ///
    /// The backend's error if a call fails, or [`Unavailable`](ErrorKind::Unavailable) if the lock was not granted or
    /// was lost immediately.
    pub async fn try_out(&self, backend: &dyn Backend) -> Result<()> {
        let mut claim = self.clone();
        let was_granted = match self.try_acquire_on(backend).await? {
            Attempt::Granted(grant) => {
                claim.token = Some(grant.token);
                claim.place = grant.place;
                true
            }
            Attempt::Contended(_) => false,
        };
        report_progress();

        // Request a longer TTL, because the backend might skip an extension that does not prolong the grant.
        let mut with_longer_ttl = claim.clone();
        with_longer_ttl.ttl *= 2;
        let extension = backend.extend(&with_longer_ttl).await;
        if let Ok(Extension::Extended { place, .. }) = &extension {
            claim.place.clone_from(place);
        }
        if extension.is_ok() {
            report_progress();
        }

        // Release the lock even if the extension failed.
        let was_released = backend.release(&claim).await? == Release::Released;
        if was_granted {
            let was_extended = extension? != Extension::Lost;
            if was_extended && was_released {
                return Ok(());
            }
        }
        // This can happen if, for example, another program deletes all keys during the trial.
        Err(Error::new(ErrorKind::Unavailable, "the preflight test lock was not granted or was lost immediately"))
    }
}

/// The kind of access that a [`Claim`] requests.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
#[non_exhaustive]
pub enum Mode {
    /// One holder at a time.
    #[default]
    Exclusive,
    /// Any number of holders, as long as none is exclusive. See [`Lock::shared`](crate::Lock::shared).
    Shared,
}

impl Mode {
    /// Returns the one-word name that is used in tables, configuration and JSON.
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Exclusive => "exclusive",
            Self::Shared => "shared",
        }
    }

    /// Returns whether claims with these two modes cannot hold a lock concurrently.
    pub const fn conflicts_with(self, other: Self) -> bool {
        !matches!((self, other), (Self::Shared, Self::Shared))
    }
}

impl fmt::Display for Mode {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(self.as_str())
    }
}

/// Information about the process that requests a lock. It is only shown when the lock is inspected, and does not affect
/// locking.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct About {
    /// The label that the caller set.
    pub label: Option<String>,
    /// The host name.
    pub host: Cow<'static, str>,
    /// The process ID.
    pub pid: u32,
    /// The time of the claim's latest acquire request, by this host's wall clock.
    pub since: SystemTime,
}

impl About {
    /// Returns the information for this process, with the current time and no label.
    pub fn this_process() -> Self {
        Self::of(std::process::id())
    }

    /// Returns whether the stored `self.since` of a grant should be updated to `latest.since`. The time is shown in
    /// whole seconds, so a difference of less than a second is not worth a write.
    #[doc(hidden)]
    pub fn is_outdated_by(&self, latest: &Self) -> bool {
        latest.since.duration_since(self.since).is_ok_and(|wait| wait >= Duration::from_secs(1))
    }

    pub(crate) fn of(pid: u32) -> Self {
        static HOST: Lazy<String> = Lazy::new(|| {
            // Without a host name, the process ID and the label still identify the holder.
            #[cfg(unix)]
            let host = nix::unistd::gethostname().ok();
            #[cfg(not(unix))]
            let host = std::env::var_os("COMPUTERNAME");
            host.map(|host| host.to_string_lossy().into_owned()).unwrap_or_default()
        });
        Self { label: None, host: Cow::Borrowed(&HOST), pid, since: Clock::wall() }
    }
}

/// Formats the single line that a backend stores with a lock: `<since in ms> <pid> <host>[ <label>]`.
impl fmt::Display for About {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let since = self.since.duration_since(SystemTime::UNIX_EPOCH).unwrap_or_default().as_millis();
        write!(f, "{since} {} ", self.pid)?;
        // Spaces separate the fields, so replace any in the host name with underscores. A valid host name has no
        // spaces, but the kernel allows them.
        for (i, part) in self.host.split(' ').enumerate() {
            let separator = if i == 0 { "" } else { "_" };
            write!(f, "{separator}{part}")?;
        }
        if let Some(label) = &self.label {
            write!(f, " {label}")?;
        }
        Ok(())
    }
}

/// Parses the `Display` format.
impl FromStr for About {
    type Err = Error;

    fn from_str(line: &str) -> Result<Self> {
        parse_about(line).ok_or_else(|| {
            let message = format!("invalid holder information {line:?}: expected a timestamp, process ID and host");
            Error::new(ErrorKind::Unexpected, message)
        })
    }
}

fn parse_about(line: &str) -> Option<About> {
    let mut words = line.splitn(4, ' ');
    let since_millis = words.next()?.parse().ok()?;
    let since = SystemTime::UNIX_EPOCH.checked_add(Duration::from_millis(since_millis))?;
    let pid = words.next()?.parse().ok()?;
    let host = Cow::Owned(words.next()?.to_owned());
    let label = words.next().map(str::to_owned);
    Some(About { label, host, pid, since })
}

/// A backend-specific handle for a claim's state at the service, such as a znode path or a lease ID.
///
/// It is opaque to the core, which stores it and passes it to the next call.
#[derive(Clone, PartialEq, Eq)]
pub struct Place(Arc<[u8]>);

impl Place {
    /// Creates a place from backend-defined bytes.
    pub fn new(bytes: impl Into<Vec<u8>>) -> Self {
        Self(bytes.into().into())
    }

    /// Returns the bytes that the place was created from.
    pub fn as_bytes(&self) -> &[u8] {
        &self.0
    }
}

impl fmt::Debug for Place {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Place({})", self.0.escape_ascii())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_a_claim_says_of_itself_fits_in_a_line_and_is_read_from_it() {
        let since = SystemTime::UNIX_EPOCH + Duration::from_millis(1_700_000_000_123);
        for label in [None, Some("re index  orders".to_owned())] {
            let about = About { label, host: "app-3".into(), pid: 7, since };
            assert_eq!(about.to_string().parse::<About>().unwrap(), about);
        }
        let spaced_host = About { label: None, host: "a b".into(), pid: 7, since };
        assert_eq!(spaced_host.to_string(), "1700000000123 7 a_b");
        for line in ["", "x 7 h", "1 7", "18446744073709551615000 7 h"] {
            assert!(line.parse::<About>().is_err(), "{line:?}");
        }
    }
}
