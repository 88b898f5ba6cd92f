use lock_lab::REDIS;

use super::Deployment;
use super::redlock::Independent;
use crate::baselines::RSLOCK;

pub(super) const DEPLOYMENT: Deployment = Deployment {
    name: "rslock",
    about: "peer: the crate rslock on three servers, with a timestamp as the token",
    program: Some(REDIS),
    start: || Box::pin(async { Ok(Box::new(Independent::start(RSLOCK, &[]).await?) as _) }),
};
