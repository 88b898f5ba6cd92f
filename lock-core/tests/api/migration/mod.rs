//! Migration between two services, on a simulated clock. The protocol's model is in `tests/models`.

mod failures;
mod holders;
mod mistakes;
mod preflight;
mod records;
mod requests;
mod services;
mod spy;
mod switching;
mod takeovers;
mod watches;
