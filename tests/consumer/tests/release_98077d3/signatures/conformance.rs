//! lock-conformance.
use lock_conformance::{Acquisition, Hold, Need, Probe, Recorder, Suite, What};
use lock_core::{LockName, Mode};

const _: fn(Hold) -> Mode = |value| value.mode;

const _: fn(&Recorder, &LockName) -> Acquisition = Recorder::asks_shared;

const _: fn(Probe) -> bool = |value| value.is_shared;

const _: What = What::AsksShared;

const _: fn(Suite) -> Suite = Suite::with_degraded_service;

const _: Need = Need::Shared;
const _: Need = Need::Watermarks;
