//! The actions and deadlines of a lifecycle, event by event. Times are in milliseconds, and the settings are the
//! defaults: a TTL of 30 s, and an `op_timeout` of 5 s.
mod acquire;
mod harness;
mod hold;
mod release;
