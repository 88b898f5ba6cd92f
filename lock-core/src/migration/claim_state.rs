//! A claim's state on both services, which is encoded in the claim's [`Place`] between requests.
use super::pair::Pair;
use super::record::Id;
use crate::{Claim, FencingToken, Place};

/// A claim's state on one service.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct ServiceState {
    pub(super) token: Option<FencingToken>,
    pub(super) above: Option<FencingToken>,
    pub(super) place: Option<Place>,
}

impl ServiceState {
    /// Returns the claim as this service knows it.
    pub(super) fn claim(&self, claim: &Claim, id: &Id) -> Claim {
        let mut claim = Claim { token: self.token, above: self.above, place: self.place.clone(), ..claim.clone() };
        claim.about.label = Some(id.mark(claim.about.label.as_deref()));
        claim
    }

    /// Appends three numbers and then the bytes of the place. The numbers are `token`, `above`, and the length of the
    /// place plus 1. In each of them, zero encodes `None`.
    fn write(&self, bytes: &mut Vec<u8>) {
        let place = self.place.as_ref().map(Place::as_bytes);
        let token = self.token.map_or(0, FencingToken::as_u64);
        let above = self.above.map_or(0, FencingToken::as_u64);
        let length = place.map_or(0, |place| place.len() as u64 + 1);
        for number in [token, above, length] {
            bytes.extend(number.to_le_bytes());
        }
        bytes.extend(place.unwrap_or_default());
    }

    /// Consumes what [`write`](Self::write) has appended. Returns `None` if `bytes` ends early.
    fn read(bytes: &mut &[u8]) -> Option<Self> {
        let token = FencingToken::new(read_u64(bytes)?).ok();
        let above = FencingToken::new(read_u64(bytes)?).ok();
        let place = match usize::try_from(read_u64(bytes)?).ok()? {
            0 => None,
            length_plus_one => Some(Place::new(bytes.split_off(..length_plus_one - 1)?)),
        };
        Some(Self { token, above, place })
    }
}

fn read_u64(bytes: &mut &[u8]) -> Option<u64> {
    let number = bytes.split_off(..8)?.try_into().ok()?;
    Some(u64::from_le_bytes(number))
}

/// A claim's state on both services. Each is `None` until that service has responded.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct State {
    pub(super) old: Option<ServiceState>,
    pub(super) new: Option<ServiceState>,
}

impl State {
    pub(super) fn of(claim: &Claim) -> Self {
        let mut bytes = claim.place.as_ref().map_or(&[][..], Place::as_bytes);
        // Each `read` consumes its part of `bytes`, so the order matters.
        let old = ServiceState::read(&mut bytes);
        let new = ServiceState::read(&mut bytes);
        Self { old, new }
    }

    /// Returns the claim as the old and the new service know it.
    pub(super) fn claims(&self, claim: &Claim, id: &Id) -> Pair<Claim> {
        let initial = ServiceState::default();
        Pair {
            old: self.old.as_ref().unwrap_or(&initial).claim(claim, id),
            new: self.new.as_ref().unwrap_or(&initial).claim(claim, id),
        }
    }

    pub(super) fn to_place(&self) -> Place {
        let mut bytes = Vec::new();
        for state in self.old.iter().chain(&self.new) {
            state.write(&mut bytes);
        }
        Place::new(bytes)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_state_survives_as_a_place() {
        let side = |token, place: Option<&str>| {
            let [token, above] = [token, token / 2].map(|token| FencingToken::new(token).ok());
            Some(ServiceState { token, above, place: place.map(Place::new) })
        };
        for (old, new) in [(None, None), (side(0, Some("")), None), (side(8, Some("a")), side(1, None))] {
            let state = State { old, new };
            assert_eq!(State::of(&Claim { place: Some(state.to_place()), ..Claim::on_trial() }), state);
        }
    }
}
