/// Defines the setters of [`Lock`](crate::Lock) on a type that has a `map_locks` method.
macro_rules! lock_options {
    () => {
        /// Sets the TTL of each lease. See [`Lock::ttl`].
        pub fn ttl(self, ttl: Duration) -> Self {
            self.map_locks(|lock| lock.ttl(ttl))
        }

        /// Sets the total timeout for [`acquire`](Self::acquire). See [`Lock::wait`].
        pub fn wait(self, wait: Duration) -> Self {
            self.map_locks(|lock| lock.wait(wait))
        }

        /// Sets the label that is shown with the holder. See [`Lock::label`].
        pub fn label(self, label: impl Into<String>) -> Self {
            let label = label.into();
            self.map_locks(|lock| lock.label(&label))
        }

        /// Sets whether leases are extended automatically. See [`Lock::auto_extend`].
        pub fn auto_extend(self, auto_extend: bool) -> Self {
            self.map_locks(|lock| lock.auto_extend(auto_extend))
        }

        /// Delays the release until this long after the grant. See [`Lock::min_hold`].
        pub fn min_hold(self, min_hold: Duration) -> Self {
            self.map_locks(|lock| lock.min_hold(min_hold))
        }

        /// Ends each lease this long after its grant. See [`Lock::max_hold`].
        pub fn max_hold(self, max_hold: Duration) -> Self {
            self.map_locks(|lock| lock.max_hold(max_hold))
        }
    };
}

/// Defines `try_acquire_for`, the blocking methods and `IntoFuture` for `$type`. The type must already have `acquire`
/// and `try_acquire` methods that return a `$guard`.
macro_rules! acquire_forms {
    ($type:ident => $guard:ident) => {
        impl $type {
            /// Like [`acquire`](Self::acquire), but waits for at most `wait`, and returns `None` on a timeout.
            ///
            /// # Errors
            ///
            /// As for [`acquire`](Self::acquire), but never [`Timeout`](crate::ErrorKind::Timeout). An outage is an
            /// error, not `None`.
            ///
            /// # Cancel safety
            ///
            /// As for [`acquire`](Self::acquire).
            pub fn try_acquire_for(
                &self,
                wait: Duration,
            ) -> impl Future<Output = Result<Option<$guard>>> + Send + use<> {
                let acquire = self.clone().wait(wait).acquire();
                async move {
                    match acquire.await {
                        Err(error) if error.kind() == $crate::ErrorKind::Timeout => Ok(None),
                        acquired => acquired.map(Some),
                    }
                }
            }

            $crate::client::blocking_forms! {
                acquire_blocking => acquire() -> $guard;
                try_acquire_blocking => try_acquire() -> Option<$guard>;
                try_acquire_for_blocking => try_acquire_for(wait: Duration) -> Option<$guard>;
            }
        }

        impl IntoFuture for $type {
            type Output = Result<$guard>;
            type IntoFuture = std::pin::Pin<Box<dyn Future<Output = Self::Output> + Send>>;

            fn into_future(self) -> Self::IntoFuture {
                Box::pin(self.acquire())
            }
        }
    };
}

pub(super) use {acquire_forms, lock_options};
