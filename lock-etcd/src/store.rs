//! Reads and transactions on the cluster's key-value store.
use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use etcd_client::{GetOptions, GetResponse, KeyValue, Txn, TxnOp, TxnOpResponse, TxnResponse};
use lock_core::{Error, ErrorKind, Result};

use crate::cluster::{Cluster, HEDGE_DELAY, Response};
use crate::connection::Connection;
use crate::error::{ClientResult, none_if_lease_not_found};
use crate::keys::Keys;

/// The response to a transaction, or `None` if the transaction's lease has expired.
pub(crate) type TxnOutcome = Option<Response<TxnResponse>>;

pub(crate) struct Store {
    pub(crate) cluster: Arc<Cluster>,
    pub(crate) keys: Keys,
}

impl Store {
    pub(crate) async fn get(&self, key: &[u8], options: &GetOptions) -> Result<GetResponse> {
        let get = |connection: Arc<Connection>| async move { connection.kv().get(key, Some(options.clone())).await };
        Ok(self.cluster.request(HEDGE_DELAY, get).await?.value)
    }

    pub(crate) async fn get_one(&self, key: &str) -> Result<Option<KeyValue>> {
        Ok(self.get(key.as_bytes(), &GetOptions::new()).await?.take_kvs().pop())
    }

    /// Reads several keys with one request.
    pub(crate) async fn get_each(&self, keys: &[String]) -> Result<Vec<Option<KeyValue>>> {
        let response = self.transact(read_keys(keys), HEDGE_DELAY).await?;
        Ok(response.map(|response| found_keys(&response.value)).unwrap_or_default())
    }

    /// Executes a transaction atomically. Returns `None`, with no effect, if it puts a key whose lease has expired.
    pub(crate) async fn transact(&self, txn: Txn, hedge_delay: Duration) -> Result<TxnOutcome> {
        let send = |connection| send_txn(connection, txn.clone());
        let Response { value, was_resent } = self.cluster.request(hedge_delay, send).await?;
        Ok(value.map(|value| Response { value, was_resent }))
    }
}

pub(crate) async fn send_txn(connection: Arc<Connection>, txn: Txn) -> ClientResult<Option<TxnResponse>> {
    none_if_lease_not_found(connection.kv().txn(txn).await)
}

/// Returns the operation that reads one key. It does not use `keys_only`, since etcd 3.7 omits the key's lease from the
/// response to such a read.
pub(crate) fn read_key(key: &str) -> TxnOp {
    TxnOp::get(key, None)
}

/// Returns a transaction that reads each key.
pub(crate) fn read_keys(keys: &[String]) -> Txn {
    Txn::new().and_then(Vec::from_iter(keys.iter().map(|key| read_key(key))))
}

/// Returns the result of [`read_keys`] for each key.
pub(crate) fn found_keys(response: &TxnResponse) -> Vec<Option<KeyValue>> {
    reads(response).into_iter().map(|mut read| read.take_kvs().pop()).collect()
}

/// Returns the results of the reads in a transaction.
pub(crate) fn reads(response: &TxnResponse) -> Vec<GetResponse> {
    let read = |response| if let TxnOpResponse::Get(read) = response { Some(read) } else { None };
    response.op_responses().into_iter().filter_map(read).collect()
}

pub(crate) fn unexpected(response: &impl fmt::Debug) -> Error {
    Error::new(ErrorKind::Unexpected, format!("unexpected transaction response from etcd: {response:?}"))
}
