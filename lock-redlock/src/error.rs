use lock_core::{Error, ErrorKind};

use crate::broadcast::responses::Answered;
use crate::instance::{Answer, Vote};
use crate::majority::{Poll, majority};

/// Returns a permanent error if so many servers report one that no majority is left.
pub(crate) fn permanent_error<T>(responses: &[Answered<T>]) -> Option<&Error> {
    let errors = responses.iter().flatten().filter_map(|response| response.as_ref().err());
    let mut permanent = errors.filter(|error| !matches!(error.kind(), ErrorKind::Unavailable | ErrorKind::Unexpected));
    permanent.nth(responses.len() - majority(responses.len()))
}

impl<'a> Poll<'a> {
    fn errors(self) -> impl Iterator<Item = &'a Error> {
        self.answered.iter().flatten().filter_map(|answer| answer.as_ref().err())
    }

    /// The reason why there is neither a yes nor a no. `names` are the servers as messages show them.
    pub(crate) fn unavailable(self, names: &[String]) -> Error {
        let servers = self.answered.len();
        if let Some(error) = permanent_error(self.answered) {
            return error.clone();
        }
        if self.servers_time().is_some() {
            let message = "the lock's last fencing token is more than 10 s ahead of the servers' clocks, so they \
                           cannot grant a higher one yet";
            return Error::new(ErrorKind::Unavailable, message);
        }
        let missing = names.iter().zip(self.answered).filter_map(|(name, answer)| match answer {
            None => Some(format!("{name}: no response yet")),
            Some(Err(error)) => Some(error.to_string()),
            Some(Ok(Vote { answer: Answer::OffTime(_), .. })) => {
                Some(format!("{name}: its clock is too far from the proposed or the stored fencing token"))
            }
            Some(Ok(_)) => None,
        });
        let missing = missing.collect::<Vec<_>>().join("; ");
        let mut ages = self.votes().map(|vote| vote.age).collect::<Vec<_>>();
        ages.sort_unstable_by(|one, other| other.cmp(one));
        let error = match ages.get(self.majority() - 1) {
            Some(age) if *age < self.longest_lease => {
                let wait = self.longest_lease - *age;
                let message = format!(
                    "no quorum: all servers must agree until {} of the {servers} servers have been up for {:?} \
                     (another {} s), because a restarted server may have lost a lock; missing: {missing}",
                    self.majority(),
                    self.longest_lease,
                    wait.as_secs_f64().ceil(),
                );
                // The missing servers may return at any time.
                Error::new(ErrorKind::Unavailable, message).with_retry_within(wait)
            }
            _ => Error::new(
                ErrorKind::Unavailable,
                match ages.len() {
                    answer if answer < self.majority() => {
                        format!(
                            "no quorum: {answer} of {servers} servers responded, {} required; missing: {missing}",
                            self.majority()
                        )
                    }
                    _ => format!(
                        "no quorum: {} of {servers} servers agreed, {} required; missing: {missing}",
                        self.yes().yes,
                        self.majority()
                    ),
                },
            ),
        };
        if self.errors().count() == servers && self.errors().all(Error::had_no_effect) {
            error.without_effect()
        } else {
            error
        }
    }
}
