use std::fmt;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use etcd_client::{GetResponse, Txn, TxnOpResponse, TxnResponse};
use lock_core::{Error, ErrorKind, Result};

use crate::EtcdBackend;
use crate::cluster::Answer;
use crate::connection::Connection;
use crate::error::is_of_lost_lease;
use crate::lease::pool::{Age, Lease};

/// Transactions: done in one step, or not at all.
impl EtcdBackend {
    /// Does a transaction. `None` if it was to put something under a lease that has ended: then nothing was done.
    pub(crate) async fn transact(&self, transaction: Txn, patience: Duration) -> Result<Option<Answer<TxnResponse>>> {
        let answer = self.members.ask(patience, |connection| transact(connection, transaction.clone()));
        Ok(answer.await?.transposed())
    }

    /// Renews a lease, and does a transaction at the same time. `None` if the lease has ended, or may have: see
    /// [`Age::Over`].
    ///
    /// The same server does both. A server that has lost the others without knowing it still renews leases, which is
    /// worth nothing, but no transaction succeeds there.
    pub(crate) async fn renew_and_transact(
        &self,
        lease: Lease,
        transaction: Txn,
        patience: Duration,
    ) -> Result<Option<Answer<TxnResponse>>> {
        let attempts = AtomicUsize::new(0);
        let answer = self.members.ask(patience, |connection| {
            attempts.fetch_add(1, Ordering::Relaxed);
            let (mut leases, asked_at) = (connection.client.lease_client(), self.leases.now());
            let transaction = transact(connection, transaction.clone());
            async move {
                let renewal = async {
                    let since = self.leases.start_keep_alive(lease);
                    match leases.keep_alive(lease.id).await {
                        Err(error) if is_of_lost_lease(&error) => Ok(false),
                        renewed => renewed.map(|_| {
                            self.leases.finish_keep_alive(lease, since) && self.leases.age(lease) != Age::Over
                        }),
                    }
                };
                let (is_renewed, answer) = tokio::try_join!(renewal, transaction)?;
                if is_renewed {
                    self.leases.note_renewal(lease, asked_at);
                }
                Ok(answer.filter(|_| is_renewed))
            }
        });
        // The server may have rejected the renewal and still applied the transaction.
        let value = answer.await.map_err(Error::with_possible_effect)?.value;
        Ok(Answer { value, is_repeated: attempts.into_inner() > 1 }.transposed())
    }
}

async fn transact(connection: Arc<Connection>, transaction: Txn) -> Result<Option<TxnResponse>, etcd_client::Error> {
    // The first key of a queue can be other data, of any size.
    match connection.client.kv_client().max_decoding_message_size(usize::MAX).txn(transaction).await {
        Err(error) if is_of_lost_lease(&error) => Ok(None),
        answer => answer.map(Some),
    }
}

/// The results of the reads in a transaction.
pub(crate) fn answers(answer: &TxnResponse) -> Vec<GetResponse> {
    let read = |answer| if let TxnOpResponse::Get(read) = answer { Some(read) } else { None };
    answer.op_responses().into_iter().filter_map(read).collect()
}

pub(crate) fn unexpected(answer: &impl fmt::Debug) -> Error {
    Error::new(ErrorKind::Unexpected, format!("unexpected transaction response from etcd: {answer:?}"))
}
