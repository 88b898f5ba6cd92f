use std::collections::HashMap;
use std::time::Duration;

use tokio::time::Instant;

use crate::key::Key;

/// A value for each record, which is forgotten after `max_age`.
pub(crate) struct Recent<T> {
    max_age: Duration,
    values: HashMap<Key, (T, Instant)>,
    pruned_at: Instant,
}

impl<T> Recent<T> {
    pub(crate) fn new(max_age: Duration) -> Self {
        Self { max_age, values: HashMap::new(), pruned_at: Instant::now() }
    }

    pub(crate) fn insert(&mut self, key: &Key, value: T) {
        let now = Instant::now();
        if now - self.pruned_at >= self.max_age {
            self.values.retain(|_, (_, inserted_at)| now - *inserted_at < self.max_age);
            self.pruned_at = now;
        }
        self.values.insert(key.clone(), (value, now));
    }

    pub(crate) fn take(&mut self, key: &Key) -> Option<T> {
        let (value, inserted_at) = self.values.remove(key)?;
        (inserted_at.elapsed() < self.max_age).then_some(value)
    }

    pub(crate) fn clear(&mut self) {
        self.values.clear();
    }
}
