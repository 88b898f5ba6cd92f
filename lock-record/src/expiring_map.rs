use std::collections::HashMap;
use std::time::Duration;

use tokio::time::Instant;

use crate::key::Key;

/// A value for each record, which is forgotten after `max_age`.
pub(crate) struct ExpiringMap<T> {
    max_age: Duration,
    values: HashMap<Key, Entry<T>>,
    pruned_at: Instant,
}

struct Entry<T> {
    value: T,
    inserted_at: Instant,
}

impl<T> ExpiringMap<T> {
    pub(crate) fn new(max_age: Duration) -> Self {
        Self { max_age, values: HashMap::new(), pruned_at: Instant::now() }
    }

    pub(crate) fn insert(&mut self, key: &Key, value: T) {
        let now = Instant::now();
        if now - self.pruned_at >= self.max_age {
            self.values.retain(|_, entry| now - entry.inserted_at < self.max_age);
            self.pruned_at = now;
        }
        self.values.insert(key.clone(), Entry { value, inserted_at: now });
    }

    pub(crate) fn get(&self, key: &Key) -> Option<&T> {
        let entry = self.values.get(key)?;
        if entry.inserted_at.elapsed() < self.max_age { Some(&entry.value) } else { None }
    }

    pub(crate) fn take(&mut self, key: &Key) -> Option<T> {
        let entry = self.values.remove(key)?;
        if entry.inserted_at.elapsed() < self.max_age { Some(entry.value) } else { None }
    }

    pub(crate) fn clear(&mut self) {
        self.values.clear();
    }
}

#[cfg(test)]
mod tests {
    use tokio::time::sleep;

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_value_is_forgotten_and_pruned_at_its_maximum_age() {
        let max_age = Duration::from_secs(1);
        let millisecond = Duration::from_millis(1);
        let [young, old, unused, new] = ["a", "b", "c", "d"].map(|name| crate::Kind::Lock.key(&name.parse().unwrap()));
        let mut map = ExpiringMap::new(max_age);
        for key in [&young, &old, &unused] {
            map.insert(key, ());
        }
        sleep(max_age - millisecond).await;
        assert!(map.take(&young).is_some());
        map.insert(&young, ());
        sleep(millisecond).await;
        assert!(map.take(&old).is_none());
        map.insert(&new, ());
        assert_eq!(map.values.len(), 2);
        assert!(map.take(&young).is_some());
        sleep(max_age).await;
        map.insert(&young, ());
        assert_eq!(map.values.len(), 1);
    }
}
