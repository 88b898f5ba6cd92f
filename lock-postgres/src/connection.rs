//! One connection to a server or pooler.
use std::collections::HashMap;
use std::future::poll_fn;
use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use futures_util::future::join;
use lock_core::{Error, ErrorKind, Result};
use lock_net::{StreamStatus, TooLarge};
use tokio::sync::{mpsc, oneshot};
use tokio::time::{Instant, timeout};
use tokio_postgres::{AsyncMessage, Client, Notification, Row, SimpleQueryMessage, SimpleQueryRow};

use crate::abandoned_statements;
use crate::error::classify;
use crate::statement::{Parameter, Statement};
use crate::transport::Transport;

/// How long a dropped connection may take to close in an orderly way.
const CLOSE_TIMEOUT: Duration = Duration::from_secs(1);

/// The maximum number of prepared statements on a connection. It is enough for lock operations, for watermarks, and for
/// extensions with a few different TTLs, each of which may need its own statement.
const MAX_PREPARED: usize = 8;

pub(crate) type Notifications = mpsc::UnboundedSender<Notification>;

/// The half of a tokio-postgres connection that performs the I/O.
type Socket = tokio_postgres::Connection<Transport, Transport>;

/// A connection that executes one statement at a time, so that each warning from the server can be attributed to its
/// statement.
pub(crate) struct Connection {
    pub(crate) server: Arc<str>,
    pub(crate) status: StreamStatus,
    /// The duration of the last statement.
    pub(crate) latency: Duration,
    /// The duration of the last statement that is known to have waited for its commit.
    pub(crate) commit_latency: Duration,
    /// Whether the connection is known to reach the server without a pooler. Only then does one server process execute
    /// all statements, so only then can they be prepared.
    pub(crate) is_direct: bool,
    /// The prepared forms of the frequent statements. The key is the SQL, including the comment with the timeout.
    prepared: HashMap<String, tokio_postgres::Statement>,
    client: Client,
    /// Whether the server has stopped waiting for a standby to confirm the current statement's commit. The server sends
    /// only a warning in that case, and then reports the statement as successful.
    is_unreplicated: Arc<AtomicBool>,
    /// Dropping this sender notifies the I/O task that the connection was dropped.
    _on_drop: oneshot::Sender<()>,
}

impl Connection {
    /// Returns the connection, and the task that does its I/O.
    pub(crate) fn new(
        server: Arc<str>,
        status: StreamStatus,
        client: Client,
        mut socket: Socket,
        notifications: Option<Notifications>,
    ) -> (Self, impl Future<Output = ()>) {
        let is_unreplicated = Arc::new(AtomicBool::new(false));
        let (on_drop, dropped) = oneshot::channel();
        let connection = Self {
            server,
            status,
            latency: Duration::ZERO,
            commit_latency: Duration::ZERO,
            is_direct: false,
            prepared: HashMap::new(),
            client,
            is_unreplicated: Arc::clone(&is_unreplicated),
            _on_drop: on_drop,
        };
        let task = async move {
            let mut io = pin!(drive(&mut socket, &is_unreplicated, notifications.as_ref()));
            tokio::select! {
                () = &mut io => {}
                _ = dropped => {
                    let _ = timeout(CLOSE_TIMEOUT, io).await;
                }
            }
        };
        (connection, task)
    }

    /// Executes a statement, which is tagged with the timeout `limit`. This method does not enforce the timeout: the
    /// caller has to drop the connection if there is no response in time.
    pub(crate) async fn execute(&mut self, statement: &Statement, limit: Duration) -> Result<Vec<Row>> {
        let started = Instant::now();
        let sql = abandoned_statements::tag(&statement.sql, limit);
        let result = self.send(sql, statement).await;
        self.latency = started.elapsed();
        self.check(result)
    }

    /// Like [`execute`](Self::execute), for a script whose rows are needed.
    pub(crate) async fn query_script(&mut self, sql: &str, limit: Duration) -> Result<Vec<SimpleQueryRow>> {
        let result = self.client.simple_query(&abandoned_statements::tag(sql, limit)).await;
        let rows = self.check(result)?.into_iter().filter_map(|message| match message {
            SimpleQueryMessage::Row(row) => Some(row),
            _ => None,
        });
        Ok(rows.collect())
    }

    /// Classifies the result of the last request.
    fn check<T>(&self, result: Result<T, tokio_postgres::Error>) -> Result<T> {
        let is_unreplicated = self.is_unreplicated.swap(false, Ordering::SeqCst);
        if is_unreplicated {
            return Err(Error::new(ErrorKind::Unavailable, "no synchronous standby has confirmed the commit"));
        }
        // tokio-postgres reports any failure of the stream as a closed connection.
        result.map_err(|error| {
            self.status.failure().filter(Error::has_marker::<TooLarge>).unwrap_or_else(|| classify(error))
        })
    }

    /// Sends a statement and the script that follows it. It first prepares the statement, if that is worthwhile.
    ///
    /// The prepared form is taken out of the cache, and put back only after a success. A statement that fails is
    /// therefore prepared again next time, in case the procedure that it calls has been replaced.
    async fn send(&mut self, sql: String, statement: &Statement) -> Result<Vec<Row>, tokio_postgres::Error> {
        let mut prepared = self.prepared.remove(&sql);
        if prepared.is_none() && statement.is_frequent && self.is_direct {
            let types = Vec::from_iter(statement.parameters.iter().map(|parameter| parameter.sql_type.clone()));
            prepared = Some(self.client.prepare_typed(&sql, &types).await?);
        }

        let query = self.query(&sql, prepared.as_ref(), statement);
        let rows = match &statement.after {
            // tokio-postgres pipelines requests in the order in which they are first polled. An error of the script is
            // ignored, since it says nothing about the statement.
            Some(script) => join(query, self.client.batch_execute(script)).await.0?,
            None => query.await?,
        };

        if let Some(prepared) = prepared {
            if self.prepared.len() == MAX_PREPARED {
                self.prepared.clear();
            }
            self.prepared.insert(sql, prepared);
        }
        Ok(rows)
    }

    async fn query(
        &self,
        sql: &str,
        prepared: Option<&tokio_postgres::Statement>,
        statement: &Statement,
    ) -> Result<Vec<Row>, tokio_postgres::Error> {
        if statement.is_script {
            return self.client.batch_execute(sql).await.map(|()| Vec::new());
        }
        if let Some(prepared) = prepared {
            let values = Vec::from_iter(statement.parameters.iter().map(Parameter::value));
            return self.client.query(prepared, &values).await;
        }
        let typed_values = statement.parameters.iter().map(|parameter| (parameter.value(), parameter.sql_type.clone()));
        self.client.query_typed(sql, &Vec::from_iter(typed_values)).await
    }

    pub(crate) fn is_closed(&self) -> bool {
        self.client.is_closed()
    }
}

/// Performs a connection's I/O until it closes. Each notice is handled before any later response is delivered, so
/// `is_unreplicated` is already set when the affected statement returns.
async fn drive(socket: &mut Socket, is_unreplicated: &AtomicBool, notifications: Option<&Notifications>) {
    while let Some(Ok(message)) = poll_fn(|context| socket.poll_message(context)).await {
        match message {
            AsyncMessage::Notice(notice) if notice.routine() == Some("SyncRepWaitForLSN") => {
                is_unreplicated.store(true, Ordering::SeqCst);
            }
            AsyncMessage::Notification(notification) => {
                if let Some(sender) = notifications {
                    let _ = sender.send(notification);
                }
            }
            _ => {}
        }
    }
}
