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

/// `None` if the transaction's lease has expired.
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

    /// Executes a transaction atomically. Returns `None`, with no effect, if it puts a key whose lease has expired.
    pub(crate) async fn transact(&self, txn: Txn, hedge_delay: Duration) -> Result<TxnOutcome> {
        let Response { value, was_resent } = self.cluster.request(hedge_delay, |to| send_txn(to, txn.clone())).await?;
        Ok(value.map(|value| Response { value, was_resent }))
    }
}

pub(crate) async fn send_txn(connection: Arc<Connection>, txn: Txn) -> ClientResult<Option<TxnResponse>> {
    none_if_lease_not_found(connection.kv().txn(txn).await)
}

/// Returns the operation that reads one key. Claims are never read with `keys_only`, since etcd 3.7 omits the lease.
pub(crate) fn read_key(key: &str) -> TxnOp {
    TxnOp::get(key, None)
}

/// Returns the results of the reads in a transaction.
pub(crate) fn reads(response: &TxnResponse) -> Vec<GetResponse> {
    let read = |response| if let TxnOpResponse::Get(read) = response { Some(read) } else { None };
    response.op_responses().into_iter().filter_map(read).collect()
}

pub(crate) fn unexpected(response: &impl fmt::Debug) -> Error {
    Error::new(ErrorKind::Unexpected, format!("unexpected transaction response from etcd: {response:?}"))
}
