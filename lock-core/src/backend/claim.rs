use std::borrow::Cow;
use std::fmt;
use std::str::FromStr;
use std::sync::{Arc, LazyLock};
use std::time::{Duration, SystemTime};

use crate::internal::report_progress;
use crate::{Attempt, Backend, Clock, Error, ErrorKind, Extension, FencingToken, LockName, OwnerId, Release, Result};

/// A request for a lock, sent with every call: who wants what for how long, and what is known so far.
///
/// The core makes it and keeps it up to date; a backend reads it. It has everything that a call needs, so that even a
/// backend without its caches gives the right answer.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Claim {
    /// What is to be locked.
    pub name: LockName,
    /// Whose claim it is. Each claim has an owner of its own; a later acquisition is another claim.
    pub owner: OwnerId,
    /// The kind of access that the claim requests.
    pub mode: Mode,
    /// How long a grant is to live without further calls.
    pub ttl: Duration,
    /// Whether the claim is allowed to stand in the service's queue. If not, nothing is left of it when it is refused.
    pub may_queue: bool,
    /// Who asks: shown to people who inspect the lock.
    pub about: About,
    /// Whether some earlier call of this claim had no answer: it may have taken effect, or may still do so. Then
    /// `place` may be out of date: look the claim up by its owner.
    pub unsure: bool,
    /// The token, once granted.
    pub token: Option<FencingToken>,
    /// The highest token of this name that the client has seen. A new grant's token must be above it.
    pub above: Option<FencingToken>,
    /// Where this claim stands at the service, from the backend's last answer.
    pub place: Option<Place>,
}

impl Claim {
    /// A new claim by a new owner, which is not allowed to queue.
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
            about,
            unsure: false,
            token: None,
            above: None,
            place: None,
        }
    }

    /// A claim for a lock with a random name, with which [`preflight`](Backend::preflight) finds out what the service
    /// allows.
    pub fn on_trial() -> Self {
        let name = LockName::new(format!("trial of {}", OwnerId::random())).expect("it is short, and letters only");
        // A short ttl, in case it can't be given back.
        Self::new(name, Duration::from_secs(10))
    }

    /// Takes the lock, extends it and gives it back. If one of these is not possible, that has to be known before
    /// anybody holds a lock that matters.
    ///
    /// # Errors
    ///
    /// What the service refused, or that the lock was gone at once.
    pub async fn try_out(&self, backend: &dyn Backend) -> Result<()> {
        let (mut granted, mut claim) = (false, self.clone());
        if let Attempt::Granted(grant) = backend.try_acquire(&claim).await? {
            (granted, claim.token, claim.place) = (true, Some(grant.token), grant.place);
        }
        report_progress();
        // To a longer ttl than it has, or there would be nothing to do.
        let mut longer = claim.clone();
        longer.ttl *= 2;
        let extended = match backend.extend(&longer).await {
            Ok(Extension::Extended { place, .. }) => {
                claim.place = place;
                Ok(true)
            }
            Ok(Extension::Lost) => Ok(false),
            Err(error) => Err(error),
        };
        if extended.is_ok() {
            report_progress();
        }
        // Even if it could not be extended.
        let released = backend.release(&claim).await? == Release::Released;
        if granted && extended? && released {
            return Ok(());
        }
        // Another program may have deleted all keys, for example.
        Err(Error::new(ErrorKind::Unavailable, "a lock that was taken on trial was gone at once"))
    }
}

/// The kind of access that a [`Claim`] requests.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
#[non_exhaustive]
pub enum Mode {
    /// One holder at a time.
    #[default]
    Exclusive,
}

/// Who asks for a lock: shown to people who inspect it, and used for nothing else.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct About {
    /// A label that the caller has chosen.
    pub label: Option<String>,
    /// The machine's name.
    pub host: Cow<'static, str>,
    /// The process's id.
    pub pid: u32,
    /// When the claim last asked for the lock, by this machine's wall clock.
    pub since: SystemTime,
}

impl About {
    /// This process, now, without a label.
    pub fn this_process() -> Self {
        Self::of(std::process::id())
    }

    pub(crate) fn of(pid: u32) -> Self {
        static HOST: LazyLock<String> = LazyLock::new(|| {
            // If it has none, there are still pid and label.
            #[cfg(unix)]
            let host = nix::unistd::gethostname().ok();
            #[cfg(not(unix))]
            let host = std::env::var_os("COMPUTERNAME");
            host.map(|host| host.to_string_lossy().into_owned()).unwrap_or_default()
        });
        Self { label: None, host: Cow::Borrowed(&HOST), pid, since: Clock::wall() }
    }
}

/// As one line, to be kept with a lock at the service: `<since in ms> <pid> <host>[ <label>]`.
impl fmt::Display for About {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let since = self.since.duration_since(SystemTime::UNIX_EPOCH).unwrap_or_default().as_millis();
        write!(f, "{since} {} ", self.pid)?;
        // Host names have no blanks, but the kernel allows them.
        self.host
            .split(' ')
            .enumerate()
            .try_for_each(|(i, part)| write!(f, "{}{part}", if i == 0 { "" } else { "_" }))?;
        self.label.as_ref().map_or(Ok(()), |label| write!(f, " {label}"))
    }
}

/// Reads the line that `Display` makes.
impl FromStr for About {
    type Err = Error;

    fn from_str(line: &str) -> Result<Self> {
        let mut words = line.splitn(4, ' ');
        let mut read = || {
            let since = Duration::from_millis(words.next()?.parse().ok()?);
            Some(Self {
                since: SystemTime::UNIX_EPOCH.checked_add(since)?,
                pid: words.next()?.parse().ok()?,
                host: words.next()?.to_owned().into(),
                label: words.next().map(str::to_owned),
            })
        };
        read().ok_or_else(|| Error::new(ErrorKind::Unexpected, format!("{line:?} does not tell who asks for a lock")))
    }
}

/// Where a claim stands at the service, in the backend's own words: a node's path, a lease's id.
///
/// The core stores it and passes it on with the next call, without looking inside.
#[derive(Clone, PartialEq, Eq)]
pub struct Place(Arc<[u8]>);

impl Place {
    /// A place from the backend's bytes.
    pub fn new(bytes: impl Into<Vec<u8>>) -> Self {
        Self(bytes.into().into())
    }

    /// The bytes it was made of.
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
        let odd = About { label: None, host: "a b".into(), pid: 7, since };
        assert_eq!(odd.to_string(), "1700000000123 7 a_b");
        for line in ["", "x 7 h", "1 7", "18446744073709551615000 7 h"] {
            assert!(line.parse::<About>().is_err(), "{line:?}");
        }
    }
}
