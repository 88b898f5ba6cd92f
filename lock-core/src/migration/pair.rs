//! Names for the two services of a migration, and for values of which each service has one.
use std::ops::{Index, IndexMut};

/// One of the two services. A service keeps its side in every phase, so `Old` does not mean inactive: after a rollback,
/// the old service is active again.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Side {
    /// The service in `url`.
    Old,
    /// The service in `migrate_to`.
    New,
}

impl Side {
    pub(super) const BOTH: [Self; 2] = [Self::Old, Self::New];

    pub(super) fn other(self) -> Self {
        match self {
            Self::Old => Self::New,
            Self::New => Self::Old,
        }
    }

    /// Returns the name of the service in messages.
    pub(super) fn role(self) -> &'static str {
        match self {
            Self::Old => "old service",
            Self::New => "new service",
        }
    }

    /// Returns the position of the service in the public API, which lists the old one first.
    pub(super) fn position(self) -> usize {
        match self {
            Self::Old => 0,
            Self::New => 1,
        }
    }
}

/// A value for each service. It can be indexed by a [`Side`].
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Pair<T> {
    pub(super) old: T,
    pub(super) new: T,
}

impl<T> Pair<T> {
    pub(super) fn map<U>(self, convert: impl Fn(T) -> U) -> Pair<U> {
        Pair { old: convert(self.old), new: convert(self.new) }
    }

    /// Returns each value with its side, the old one first.
    pub(super) fn with_sides(self) -> [(Side, T); 2] {
        [(Side::Old, self.old), (Side::New, self.new)]
    }
}

impl<T> Index<Side> for Pair<T> {
    type Output = T;

    fn index(&self, side: Side) -> &T {
        match side {
            Side::Old => &self.old,
            Side::New => &self.new,
        }
    }
}

impl<T> IndexMut<Side> for Pair<T> {
    fn index_mut(&mut self, side: Side) -> &mut T {
        match side {
            Side::Old => &mut self.old,
            Side::New => &mut self.new,
        }
    }
}
