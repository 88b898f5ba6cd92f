use std::fmt;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use etcd_client::{GetResponse, Txn, TxnOpResponse, TxnResponse};
use lock_core::{Error, ErrorKind, Result};

use crate::EtcdBackend;
use crate::cluster::Response;
use crate::connection::Connection;
use crate::error::is_lease_not_found;
use crate::lease::pool::{Freshness, Lease};

/// Transactions: done in one step, or not at all.
impl EtcdBackend {
    /// Does a transaction. `None` if it was to put something under a lease that has ended: then nothing was done.
    pub(crate) async fn transact(
        &self,
        transaction: Txn,
        hedge_delay: Duration,
    ) -> Result<Option<Response<TxnResponse>>> {
        let response = self.cluster.request(hedge_delay, |connection| transact(connection, transaction.clone()));
        Ok(response.await?.transpose())
    }

    /// Renews a lease, and does a transaction at the same time. `None` if the lease has ended, or may have: see
    /// [`Freshness::MaybeExpired`].
    ///
    /// The same server does both. A server that has lost the others without knowing it still renews leases, which is
    /// worth nothing, but no transaction succeeds there.
    pub(crate) async fn renew_and_transact(
        &self,
        lease: Lease,
        transaction: Txn,
        hedge_delay: Duration,
    ) -> Result<Option<Response<TxnResponse>>> {
        let attempts = AtomicUsize::new(0);
        let response = self.cluster.request(hedge_delay, |connection| {
            attempts.fetch_add(1, Ordering::Relaxed);
            let (mut leases, sent_at) = (connection.client.lease_client(), self.leases.now());
            let transaction = transact(connection, transaction.clone());
            async move {
                let renewal = async {
                    let since = self.leases.start_keep_alive(lease);
                    match leases.keep_alive(lease.id).await {
                        Err(error) if is_lease_not_found(&error) => Ok(false),
                        renewed => renewed.map(|_| {
                            self.leases.finish_keep_alive(lease, since)
                                && self.leases.freshness(lease) != Freshness::MaybeExpired
                        }),
                    }
                };
                let (is_renewed, response) = tokio::try_join!(renewal, transaction)?;
                if is_renewed {
                    self.leases.note_renewal(lease, sent_at);
                }
                Ok(response.filter(|_| is_renewed))
            }
        });
        // The server may have rejected the renewal and still applied the transaction.
        let value = response.await.map_err(Error::with_possible_effect)?.value;
        Ok(Response { value, was_resent: attempts.into_inner() > 1 }.transpose())
    }
}

async fn transact(connection: Arc<Connection>, transaction: Txn) -> Result<Option<TxnResponse>, etcd_client::Error> {
    // The first key of a queue can be other data, of any size.
    match connection.client.kv_client().max_decoding_message_size(usize::MAX).txn(transaction).await {
        Err(error) if is_lease_not_found(&error) => Ok(None),
        response => response.map(Some),
    }
}

/// The results of the reads in a transaction.
pub(crate) fn get_responses(response: &TxnResponse) -> Vec<GetResponse> {
    let read = |response| if let TxnOpResponse::Get(read) = response { Some(read) } else { None };
    response.op_responses().into_iter().filter_map(read).collect()
}

pub(crate) fn unexpected(response: &impl fmt::Debug) -> Error {
    Error::new(ErrorKind::Unexpected, format!("unexpected transaction response from etcd: {response:?}"))
}
