//! One client of the store under test, and its checked calls.
use std::fmt;
use std::panic::Location;
use std::time::Duration;

use lock_core::{ErrorKind, OwnerId, Result, Timeouts};
use lock_record::{Key, Kind, Record, ServerTime, Snapshot};
use serde_json::json;

use super::erased::{AnyStore, AnyVersion, State};
use super::hooks::StoreHooks;
use crate::Trial;
use crate::suite::failure::{bail, ensure, fail_with_error};
use crate::suite::network::Link;
use crate::trial::hooks::UNDECLARED_HOOK;

/// A client of the store. Its methods log each call, and fail the case if the call returns an error. A case that
/// expects an error uses the `store` field directly.
pub(crate) struct StoreClient {
    pub(crate) store: AnyStore,
    trial: Trial,
    label: String,
    /// The server's time when this client connected.
    connected_at: ServerTime,
}

impl Trial {
    pub(crate) fn store_hooks(&self) -> &StoreHooks {
        self.service().store.as_ref().expect("only a suite for a store has its cases")
    }

    /// Returns a new client of the store that is already connected.
    pub(crate) async fn store_client(&self) -> StoreClient {
        StoreClient::connect(self, (self.store_hooks().open)()).await
    }

    /// Like [`store_client`](Self::store_client), but the client uses a dedicated link, which is returned too.
    pub(crate) async fn store_client_over_link(&self) -> (StoreClient, Link) {
        let (store, link) = (self.store_hooks().link.as_ref().expect(UNDECLARED_HOOK))();
        (StoreClient::connect(self, store).await, link)
    }

    /// Returns the key of a lock that only this case uses.
    pub(crate) fn key(&self, suffix: impl fmt::Display) -> Key {
        Kind::Lock.key(&self.name_with(format_args!("/{suffix}")))
    }
}

impl StoreClient {
    async fn connect(t: &Trial, store: AnyStore) -> Self {
        let label = t.next_contender_label().replace("contender", "client");
        let mut client = Self { store, trial: t.clone(), label, connected_at: ServerTime::default() };
        client.set_timeout(t.wait_limit());
        client.connected_at = client.read(&t.key("connect")).await.now;
        client
    }

    pub(crate) fn set_timeout(&self, timeout: Duration) {
        let mut timeouts = Timeouts::default();
        timeouts.op_timeout = timeout;
        timeouts.connect_timeout = timeout;
        self.store.set_timeouts(timeouts);
    }

    /// Returns a new record for `key`: a lock that is held, or a watermark that is set. No store may omit or delete
    /// such a record. Two records that this method returns for the same key differ only in their nonce.
    pub(crate) fn record(&self, key: &Key) -> Record {
        let mut record = Record::new(key.name.clone());
        record.nonce = OwnerId::random().to_string();
        record.written = self.connected_at;
        record.highest = 1;
        if key.kind == Kind::Lock {
            let deadline = self.connected_at + self.trial.wait_limit() * 8;
            let owner = "0".repeat(32);
            let holder = json!({ "owner": owner, "shared": false, "token": 1, "deadline": deadline, "about": "" });
            record.holders.push(serde_json::from_value(holder).expect("it has the required fields"));
        }
        record
    }

    pub(crate) async fn read(&self, key: &Key) -> Snapshot<AnyVersion> {
        let describe_result = |snapshot: &Snapshot<AnyVersion>| {
            format!("{} at {} us", describe(snapshot.stored.as_ref()), snapshot.now.as_micros())
        };
        succeeded(self.call(format!("read({:?})", key.name.as_str()), self.store.read(key), describe_result).await)
    }

    /// Reads a record after a fault that may have broken connections. Unlike [`read`](Self::read), it retries while the
    /// store returns `Unavailable`.
    pub(crate) async fn read_after_fault(&self, key: &Key) -> Option<State> {
        self.trial.retry_while_unavailable(|| self.store.read(key)).await.stored
    }

    /// Reads a record, and fails the case with `rule` unless it is in the state `expected`.
    pub(crate) async fn reads(&self, key: &Key, expected: Option<&State>, rule: &str) -> Option<State> {
        let actual = self.read(key).await.stored;
        ensure_state(actual.as_ref(), expected, rule);
        actual
    }

    /// Writes a new [`record`](Self::record) over the state `previous`. Returns `None` if the write has a conflict.
    pub(crate) async fn tries_to_write(&self, key: &Key, previous: Option<&State>) -> Option<State> {
        succeeded(self.races_to_write(key, previous).await)
    }

    /// Like [`tries_to_write`](Self::tries_to_write), but returns an `Unavailable` error instead of failing the case. A
    /// server may abort the loser of a race with that error.
    pub(crate) async fn races_to_write(&self, key: &Key, previous: Option<&State>) -> Result<Option<State>> {
        let record = self.record(key);
        let write = self.store.write(key, previous.map(|state| &state.version), &record);
        let call_name = format!("write({:?}) over {}", key.name.as_str(), describe(previous));
        let describe_result = |state: &Option<State>| match state {
            Some(state) => describe(Some(state)),
            None => "conflict".to_owned(),
        };
        let written = self.call(call_name, write, describe_result).await?;
        if let Some(state) = &written {
            ensure!(state.record.as_ref() == Ok(&record), "write must return the new state, got {:?}", state.record);
        }
        Ok(written)
    }

    /// Like [`tries_to_write`](Self::tries_to_write), and expects success.
    pub(crate) async fn writes(&self, key: &Key, previous: Option<&State>) -> State {
        let written = self.tries_to_write(key, previous).await;
        written.unwrap_or_else(|| bail!("a write over the current state, {}, had a conflict", describe(previous)))
    }

    pub(crate) async fn delete(&self, key: &Key, state: &State) {
        succeeded(self.races_to_delete(key, state).await);
    }

    pub(crate) async fn races_to_delete(&self, key: &Key, state: &State) -> Result<()> {
        let call_name = format!("delete({:?}) of {}", key.name.as_str(), describe(Some(state)));
        self.call(call_name, self.store.delete(key, &state.version), |()| "()".to_owned()).await
    }

    pub(crate) async fn list(&self, kind: Kind, prefix: &str) -> (ServerTime, Vec<State>) {
        let describe_result =
            |(now, states): &(ServerTime, Vec<State>)| format!("{} records at {} us", states.len(), now.as_micros());
        succeeded(
            self.call(format!("list({kind:?}, {prefix:?})"), self.store.list(kind, prefix), describe_result).await,
        )
    }

    /// Awaits `call` and logs it under `name`. Returns an `Unavailable` error to the caller, and fails the case on any
    /// other error.
    async fn call<T>(
        &self,
        name: String,
        call: impl Future<Output = Result<T>>,
        describe_result: impl Fn(&T) -> String,
    ) -> Result<T> {
        let t = &self.trial;
        let sent = t.clock().now();
        let result = call.await;
        let text = result.as_ref().map_or_else(ToString::to_string, describe_result);
        t.call_log().record(sent, &self.label, &name, &format_args!("{text}"), t.clock().now().since(sent));
        match result.map_err(|error| error.in_context(format_args!("{}: {name}", self.label))) {
            Err(error) if error.kind() != ErrorKind::Unavailable => bail!("{error}"),
            result => result,
        }
    }
}

/// Returns the value, or fails the case if `result` is an error.
pub(crate) fn succeeded<T>(result: Result<T>) -> T {
    result.unwrap_or_else(|error| fail_with_error(error.kind(), Location::caller(), error.to_string()))
}

impl Drop for StoreClient {
    fn drop(&mut self) {
        self.store.close();
    }
}

/// Fails the case with `rule` unless `actual` and `expected` contain the same record. Versions are not compared.
#[track_caller]
pub(crate) fn ensure_state(actual: Option<&State>, expected: Option<&State>, rule: &str) {
    let is_same = actual.map(|state| &state.record) == expected.map(|state| &state.record);
    ensure!(is_same, "{rule}: expected {}, got {}", describe(expected), describe(actual));
}

/// Describes a state for a message. A valid record is identified by the first characters of its nonce.
pub(crate) fn describe(state: Option<&State>) -> String {
    match state.map(|state| &state.record) {
        None => "no record".to_owned(),
        Some(Ok(record)) => format!("record {:.8}", record.nonce),
        Some(Err(invalid)) => format!("a record that {invalid}"),
    }
}
