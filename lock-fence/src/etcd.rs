use std::fmt;

use etcd_client::{Client, Compare, CompareOp, GetOptions, GetResponse, KvClient, Txn, TxnOp, TxnOpResponse};
use lock_core::Lease;

use crate::error::{Error, Result};
use crate::holder::Holder;
use crate::record::Record;

/// A fence around etcd keys. A dedicated key stores the token.
///
/// ```no_run
/// # use etcd_client::TxnOp;
/// # async fn example(etcd: etcd_client::Client, locks: lock_core::LockClient)
/// # -> Result<(), Box<dyn std::error::Error>> {
/// let guard = locks.lock("orders/4711").acquire().await?;
/// let fence = lock_fence::EtcdFence::enter_for_lock(&etcd, "fences/", &guard).await?;
/// if fence.read("orders/4711", None).await?.kvs().is_empty() {
///     fence.write([TxnOp::put("orders/4711", "new", None)]).await?;
/// }
/// # Ok(())
/// # }
/// ```
#[derive(Clone)]
#[non_exhaustive]
pub struct EtcdFence {
    client: KvClient,
    key: String,
    holder: Holder,
}

impl EtcdFence {
    /// Enters the fence of the lease's lock: the key that is `prefix` followed by the lock's name. Choose a prefix that
    /// is used for nothing else.
    ///
    /// # Errors
    ///
    /// As for [`enter`](Self::enter).
    ///
    /// # Cancel safety
    ///
    /// As for [`enter`](Self::enter).
    pub async fn enter_for_lock(client: &Client, prefix: &str, lease: &Lease) -> Result<Self> {
        Self::enter_as(client, format!("{prefix}{}", lease.name()), Holder::for_lock(lease)).await
    }

    /// Records the lease's token in `token_key`, so that earlier holders are rejected from now on.
    ///
    /// **All holders must use the same lock.** For a fence per lock, use [`enter_for_lock`](Self::enter_for_lock).
    ///
    /// # Errors
    ///
    /// - [`Error::Stale`] if a later holder has entered.
    /// - [`Error::InvalidRecord`] if the key contains other data.
    /// - [`Error::Store`] if a request fails.
    ///
    /// # Cancel safety
    ///
    /// The token may or may not have been recorded. Entering again is safe.
    pub async fn enter(client: &Client, token_key: impl Into<String>, lease: &Lease) -> Result<Self> {
        let (key, holder) = Holder::in_record(lease, token_key);
        Self::enter_as(client, key, holder).await
    }

    async fn enter_as(client: &Client, key: String, holder: Holder) -> Result<Self> {
        let fence = Self { client: client.kv_client(), key, holder };
        let mut client = fence.client.clone();
        loop {
            let found = client.get(fence.key.as_str(), None).await.map_err(Error::store)?;
            let record = fence.parse(&found)?.admit(fence.holder)?;
            // etcd compares a missing key as revision 0.
            let revision = found.kvs().first().map_or(0, |pair| pair.mod_revision());
            let txn = Txn::new()
                .when([Compare::mod_revision(fence.key.as_str(), CompareOp::Equal, revision)])
                .and_then([TxnOp::put(fence.key.as_str(), record.to_string(), None)]);
            let response = client.txn(txn).await.map_err(Error::store)?;
            if response.succeeded() {
                return Ok(fence);
            }
        }
    }

    /// Reads a key or a range, atomically with the check of the token. If the range covers the key that stores the
    /// token, the response includes that key.
    ///
    /// # Errors
    ///
    /// As for [`enter`](Self::enter).
    ///
    /// # Cancel safety
    ///
    /// This method is cancel safe.
    pub async fn read(&self, key: impl Into<Vec<u8>>, options: Option<GetOptions>) -> Result<GetResponse> {
        let txn = Txn::new().and_then([TxnOp::get(key, options), TxnOp::get(self.key.as_str(), None)]);
        let mut responses = self.client.clone().txn(txn).await.map_err(Error::store)?.op_responses();
        let token_response = pop_get(&mut responses)?;
        self.parse(&token_response)?.check(self.holder)?;
        pop_get(&mut responses)
    }

    /// Applies `operations` in one transaction with the check of the token, and returns their responses.
    ///
    /// The fence adds one operation, which counts towards the server's `--max-txn-ops`. For conditions of your own, use
    /// [`TxnOp::txn`]. The server rejects a transaction that also changes or deletes the token's key.
    ///
    /// # Errors
    ///
    /// As for [`enter`](Self::enter), and [`Error::ReadOnly`] if the lock is shared.
    ///
    /// # Cancel safety
    ///
    /// The transaction may still take effect, but not after a later holder has entered.
    pub async fn write(&self, operations: impl IntoIterator<Item = TxnOp>) -> Result<Vec<TxnOpResponse>> {
        self.holder.check_may_write()?;
        let key = self.key.as_str();
        let token = self.holder.token.to_padded();
        // The transaction tests for a newer token, and writes in its `else` branch. The opposite test would fail if the
        // key is missing, because etcd evaluates every comparison with a missing key's value as false.
        let has_newer_token = Compare::value(key, CompareOp::Greater, token.as_str());
        let writes: Vec<TxnOp> = operations.into_iter().chain([TxnOp::put(key, token, None)]).collect();
        let txn = Txn::new().when([has_newer_token]).and_then([TxnOp::get(key, None)]).or_else(writes);
        let response = self.client.clone().txn(txn).await.map_err(Error::store)?;

        let mut responses = response.op_responses();
        let is_rejected = response.succeeded();
        if is_rejected {
            let token_response = pop_get(&mut responses)?;
            return match self.parse(&token_response)?.token {
                Some(newer) => Err(self.holder.stale(newer)),
                None => Err(self.not_a_token()),
            };
        }
        // The last response is that of the fence's own put.
        responses.pop();
        Ok(responses)
    }

    fn parse(&self, response: &GetResponse) -> Result<Record> {
        let Some(pair) = response.kvs().first() else { return Ok(Record::default()) };
        Record::parse(pair.value()).ok_or_else(|| self.not_a_token())
    }

    fn not_a_token(&self) -> Error {
        Error::not_a_token(format_args!("the etcd key {:?}", self.key))
    }
}

fn pop_get(responses: &mut Vec<TxnOpResponse>) -> Result<GetResponse> {
    match responses.pop() {
        Some(TxnOpResponse::Get(response)) => Ok(response),
        _ => Err(Error::store("etcd's response to a transaction lacks the result of a get")),
    }
}

impl fmt::Debug for EtcdFence {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("EtcdFence").field("key", &self.key).field("holder", &self.holder).finish_non_exhaustive()
    }
}
