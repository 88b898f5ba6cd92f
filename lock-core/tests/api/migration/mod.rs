//! Migration between two services, on a simulated clock. The protocol's model is in `tests/models`.

mod failures;
mod holders;
mod mistakes;
mod services;
mod switching;
mod takeovers;
