//! What a record stores about its recent writes. It lets clients pause for a client whose writes keep conflicting.
use std::time::Duration;

use serde::{Deserialize, Serialize};

/// A period in which all clients except the requester delay their writes. Each client counts the period from the moment
/// when it first sees the pause.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Pause {
    pub(crate) id: u32,
    /// The ID of the client that has requested the pause.
    pub(crate) client: u32,
    pub(crate) millis: u64,
}

impl Pause {
    pub(crate) fn duration(self) -> Duration {
        Duration::from_millis(self.millis)
    }
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct Traffic {
    /// The number of writes since the last check for a requested pause, or since the record was last idle.
    pub(crate) writes: u32,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) pause: Option<Pause>,
    /// The ID of the last pause that was started. It keeps one request from causing a second pause.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) served: Option<u32>,
}

impl Traffic {
    pub(crate) fn is_idle(&self) -> bool {
        *self == Self::default()
    }

    /// Records the result of a check for a requested pause. This ends the current pause, and starts the pause in
    /// `request` unless that pause has been served before.
    pub(crate) fn serve(&mut self, request: Option<Pause>) {
        self.writes = 0;
        self.pause = request.filter(|request| Some(request.id) != self.served);
        if let Some(pause) = self.pause {
            self.served = Some(pause.id);
        }
    }
}
