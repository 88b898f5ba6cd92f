//! A claim's state on both services, which the core keeps as its [`Place`].
use super::record::Id;
use crate::{Claim, FencingToken, Place};

/// A claim's state on one service.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Side {
    pub(super) token: Option<FencingToken>,
    pub(super) above: Option<FencingToken>,
    pub(super) place: Option<Place>,
}

impl Side {
    /// Returns the claim as this service knows it.
    pub(super) fn claim(&self, claim: &Claim, id: &Id) -> Claim {
        let mut claim = Claim { token: self.token, above: self.above, place: self.place.clone(), ..claim.clone() };
        claim.about.label = Some(id.mark(claim.about.label.as_deref()));
        claim
    }

    fn write(&self, bytes: &mut Vec<u8>) {
        let place = self.place.as_ref().map(Place::as_bytes);
        let tokens = [self.token, self.above].map(|token| token.map_or(0, FencingToken::as_u64));
        let length = place.map_or(0, |place| place.len() as u64 + 1);
        bytes.extend(tokens.into_iter().chain([length]).flat_map(u64::to_le_bytes));
        bytes.extend(place.unwrap_or_default());
    }

    fn read(bytes: &mut &[u8]) -> Option<Self> {
        let mut number = || Some(u64::from_le_bytes(bytes.split_off(..8)?.try_into().ok()?));
        let token = FencingToken::new(number()?).ok();
        let above = FencingToken::new(number()?).ok();
        let place = match usize::try_from(number()?).ok()?.checked_sub(1) {
            Some(length) => Some(Place::new(bytes.split_off(..length)?)),
            None => None,
        };
        Some(Self { token, above, place })
    }
}

/// A side is `None` until its service has responded.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct State {
    pub(super) old: Option<Side>,
    pub(super) new: Option<Side>,
}

impl State {
    pub(super) fn of(claim: &Claim) -> Self {
        let mut bytes = claim.place.as_ref().map_or(&[][..], Place::as_bytes);
        Self { old: Side::read(&mut bytes), new: Side::read(&mut bytes) }
    }

    /// Returns the claim as the old and the new service know it.
    pub(super) fn claims(&self, claim: &Claim, id: &Id) -> [Claim; 2] {
        [&self.old, &self.new].map(|side| side.as_ref().unwrap_or(&Side::default()).claim(claim, id))
    }

    pub(super) fn to_place(&self) -> Place {
        let mut bytes = Vec::new();
        self.old.iter().chain(&self.new).for_each(|side| side.write(&mut bytes));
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
            Some(Side { token, above, place: place.map(Place::new) })
        };
        for (old, new) in [(None, None), (side(0, Some("")), None), (side(8, Some("a")), side(1, None))] {
            let state = State { old, new };
            assert_eq!(State::of(&Claim { place: Some(state.to_place()), ..Claim::on_trial() }), state);
        }
    }
}
