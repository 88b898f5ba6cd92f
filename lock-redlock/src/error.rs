//! Merges the servers' failures into one error when a request reaches no quorum.
use std::cmp::Reverse;

use lock_core::{Error, ErrorKind, Result};

use crate::broadcast::Servers;
use crate::broadcast::responses::{Response, successes};
use crate::instance::{Answer, Instance, Vote};
use crate::majority::majority;

fn errors<T>(responses: &[Response<T>]) -> impl Iterator<Item = &Error> {
    responses.iter().flatten().filter_map(|result| result.as_ref().err())
}

/// Returns an `Unavailable` error. It counts as a [short-lived error](Error::is_short_lived), unless every missing
/// server has failed with a lasting error, such as a refused connection.
fn unavailable<T>(message: String, responses: &[Response<T>]) -> Error {
    if responses.iter().any(Option::is_none) || errors(responses).next().is_none() {
        return Error::new(ErrorKind::Unavailable, message);
    }
    Error::summary(message, errors(responses))
}

/// Returns a permanent error, if so many servers have reported permanent errors that the rest cannot form a majority.
fn permanent_error<T>(responses: &[Response<T>]) -> Option<&Error> {
    let is_permanent = |error: &&Error| !matches!(error.kind(), ErrorKind::Unavailable | ErrorKind::Unexpected);
    let tolerated = responses.len() - majority(responses.len());
    errors(responses).filter(is_permanent).nth(tolerated)
}

/// Fails unless a majority has responded successfully. Returns the number of servers that failed or did not respond.
pub(crate) fn require_majority<T>(responses: &[Response<T>]) -> Result<usize> {
    let total = responses.len();
    let missing = total - successes(responses).count();
    if total - missing >= majority(total) {
        return Ok(missing);
    }
    let error = if let Some(permanent) = permanent_error(responses) {
        permanent.clone()
    } else if let Some(first) = errors(responses).next() {
        unavailable(first.to_string(), responses)
    } else {
        unavailable("no response".to_owned(), responses)
    };
    Err(error.in_context(format_args!("no quorum: {missing} of {total} servers failed or did not respond")))
}

/// Explains why the servers have neither accepted nor rejected a request.
pub(crate) fn no_quorum<I: Instance>(servers: &Servers<I>, responses: &[Response<Vote>]) -> Error {
    if let Some(error) = permanent_error(responses) {
        return error.clone();
    }
    let tally = servers.tally(responses);
    if tally.server_time().is_some() {
        let message = "the lock's last fencing token is more than 10 s ahead of the servers' clocks, so they cannot \
                       grant a higher one yet";
        return Error::new(ErrorKind::Unavailable, message);
    }

    let total = responses.len();
    let required = servers.majority();
    let missing = describe_missing(servers, responses);
    let too_few = |count: usize, verb: &str| {
        let message = format!("no quorum: {count} of {total} servers {verb}, {required} required; missing: {missing}");
        unavailable(message, responses)
    };
    let mut uptimes = successes(responses).map(|vote| vote.age).collect::<Vec<_>>();
    uptimes.sort_unstable_by_key(|uptime| Reverse(*uptime));
    let uptime_of_majority = uptimes.get(required - 1);
    let error = match uptime_of_majority {
        None => too_few(uptimes.len(), "responded"),
        Some(uptime) if *uptime >= servers.max_ttl => too_few(tally.accepted().yes, "agreed"),
        Some(uptime) => {
            let wait = servers.max_ttl - *uptime;
            let message = format!(
                "no quorum: all servers must agree until {required} of the {total} servers have been up for {:?} \
                 (another {} s), because a restarted server may have lost a lock; missing: {missing}",
                servers.max_ttl,
                wait.as_secs_f64().ceil(),
            );
            // `wait` is only an upper bound, because the missing servers may return earlier.
            unavailable(message, responses).with_retry_within(wait)
        }
    };

    let had_no_effect = errors(responses).count() == total && errors(responses).all(Error::had_no_effect);
    if had_no_effect { error.without_effect() } else { error }
}

/// Lists the servers that could not vote, each with the reason.
fn describe_missing<I: Instance>(servers: &Servers<I>, responses: &[Response<Vote>]) -> String {
    let reasons = servers.instances.iter().zip(responses).filter_map(|(server, response)| match response {
        None => Some(format!("{server}: no response yet")),
        Some(Err(error)) => Some(error.to_string()),
        Some(Ok(Vote { answer: Answer::OffTime(_), .. })) => {
            Some(format!("{server}: its clock is too far from the proposed or the stored fencing token"))
        }
        Some(Ok(_)) => None,
    });
    reasons.collect::<Vec<_>>().join("; ")
}
