use lock_lab::REDIS;

use super::Deployment;
use super::redlock::Independent;
use crate::baselines::CLASSIC_REDLOCK;

pub(super) const DEPLOYMENT: Deployment = Deployment {
    name: "redlock-classic",
    about: "baseline: Redlock as published, on three servers, with a timestamp as the token",
    program: Some(REDIS),
    start: || Box::pin(async { Ok(Box::new(Independent::start(CLASSIC_REDLOCK, &[]).await?) as _) }),
};
