use lock_core::Claim;

use crate::liveness::clock_id::ClockId;

/// The arguments of an acquire or an extension.
///
/// Such a call continues after its future is dropped, so the claim can be released while the call runs.
pub(crate) struct Request<'a> {
    pub(crate) claim: &'a Claim,
    /// The clock of this process.
    pub(crate) clock_id: &'a ClockId,
    /// Returns whether the claim's release has been requested.
    pub(crate) is_released: &'a dyn Fn() -> bool,
    /// Invoked if the operation notices that the claim was released, and therefore ends a grant that was still valid.
    pub(crate) on_grant_ended: &'a dyn Fn(),
}
