//! Migration between two services: the protocol's model, and its implementation on a simulated clock.

mod failures;
mod model;
mod services;
mod switching;
