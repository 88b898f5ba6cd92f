//! Receives notifications on a second connection, for as long as there are watches. While no waiter needs them, it
//! lends the connection to parked acquires.
use std::collections::HashMap;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use lock_core::internal::lock;
use lock_core::{Error, ErrorKind, OwnerId, Result};
use tokio::sync::{mpsc, oneshot, watch};
use tokio::task::AbortHandle;
use tokio::time::{Instant, sleep, sleep_until, timeout};
use tokio_postgres::types::Type;
use tokio_postgres::{Notification, SimpleQueryRow};

use crate::connection::Connection;
use crate::dial::Dialer;
use crate::dispatcher::Dispatcher;
use crate::statement::Statement;

/// The channel on which `schema_v1.sql` sends notifications. The payload is an owner or a stripe.
const CHANNEL: &str = "fencelock";

/// How long `connect` waits for its test notification, once the statement that sends it has committed.
const DELIVERY_TIMEOUT: Duration = Duration::from_secs(1);

/// How often the listener pings the server. If the connection is no longer in use, it closes it instead.
const PING_INTERVAL: Duration = Duration::from_secs(15);

/// How long the listener waits before it reconnects after a connection has failed or ended.
const RETRY_AFTER_FAILURE: Duration = Duration::from_secs(1);

/// How long the listener waits before it reconnects after the test notification did not arrive.
const RETRY_WITHOUT_DELIVERY: Duration = Duration::from_secs(300);

/// How long the listener stays disconnected after the client has reached a connection limit. Its connection would
/// occupy a slot that a holder may need.
const RETRY_AFTER_LIMIT: Duration = Duration::from_secs(300);

pub(crate) struct Listener {
    dialer: Arc<Dialer>,
    dispatcher: Arc<Dispatcher>,
    state: Mutex<State>,
    is_listening: watch::Sender<bool>,
}

#[derive(Default)]
struct State {
    /// The watches, by the payload that they wait for.
    topics: HashMap<String, watch::Sender<()>>,
    /// How many of the watches belong to waiters. Those cannot afford a delayed notification.
    waiters: usize,
    /// Accepts the next loan. It is `None` during a loan, and closed once its connection has ended.
    offer: Option<oneshot::Sender<Loan>>,
    task: Option<AbortHandle>,
}

impl State {
    fn is_lendable(&self) -> bool {
        self.waiters == 0 && self.offer.as_ref().is_some_and(|offer| !offer.is_closed())
    }
}

/// A script for the listening connection. The server delivers no notifications while it executes.
struct Loan {
    sql: String,
    limit: Duration,
    reply: oneshot::Sender<Result<Vec<SimpleQueryRow>>>,
}

pub(crate) struct Subscription<'a> {
    listener: &'a Listener,
    topic: String,
    is_waiter: bool,
    notified: watch::Receiver<()>,
    is_listening: watch::Receiver<bool>,
}

/// A connection on which notifications are known to arrive.
pub(crate) struct Receiver {
    connection: Connection,
    notifications: mpsc::UnboundedReceiver<Notification>,
}

impl Listener {
    pub(crate) fn new(dialer: Arc<Dialer>, dispatcher: Arc<Dispatcher>) -> Self {
        Self { dialer, dispatcher, state: Mutex::default(), is_listening: watch::Sender::new(false) }
    }

    pub(crate) fn subscribe(self: &Arc<Self>, topic: String, is_waiter: bool) -> Subscription<'_> {
        let mut state = lock(&self.state);
        let is_running = state.task.as_ref().is_some_and(|task| !task.is_finished());
        if self.dialer.config.listens && !is_running {
            self.is_listening.send_replace(false);
            state.task = Some(tokio::spawn(Arc::clone(self).run()).abort_handle());
        }
        let notified = state.topics.entry(topic.clone()).or_default().subscribe();
        state.waiters += usize::from(is_waiter);
        Subscription { listener: self, topic, is_waiter, notified, is_listening: self.is_listening.subscribe() }
    }

    pub(crate) fn is_lendable(&self) -> bool {
        lock(&self.state).is_lendable()
    }

    /// Returns whether notifications may be delayed. No new loan starts while a waiter has a subscription.
    pub(crate) fn is_lent(&self) -> bool {
        lock(&self.state).offer.is_none()
    }

    /// Executes a script on the listening connection, at most once. Returns `None` if that is not available, or is
    /// closed before the response.
    pub(crate) async fn lend(&self, sql: String, limit: Duration) -> Option<Result<Vec<SimpleQueryRow>>> {
        let offer = {
            let mut state = lock(&self.state);
            if !state.is_lendable() {
                return None;
            }
            state.offer.take()?
        };
        let (reply, response) = oneshot::channel();
        offer.send(Loan { sql, limit, reply }).ok()?;
        response.await.ok()
    }

    /// Closes the connection. A later subscription opens another one.
    pub(crate) fn close(&self) {
        if let Some(task) = lock(&self.state).task.take() {
            task.abort();
        }
        self.set_listening(false);
    }

    /// Opens a connection for listening, and tests it by sending a notification from the main connection. Returns
    /// `None` if that notification does not arrive. The test is necessary because behind a pooler in transaction mode,
    /// `LISTEN` succeeds but delivers nothing.
    pub(crate) async fn connect(&self) -> Result<Option<Receiver>> {
        if self.dispatcher.server().is_none() {
            // Open the main connection first. If the server has room for only one connection, lock requests must get
            // it.
            self.dispatcher.query(Statement::select("SELECT")).await?;
        }
        let (sender, notifications) = mpsc::unbounded_channel();
        let mut receiver = Receiver { connection: self.dialer.dial(Some(&sender)).await?, notifications };
        drop(sender);

        // A pooler may later hand this server connection to an application while the connection is still listening. The
        // test uses a unique channel, so that such an application receives no notifications. The leftover `LISTEN` is
        // removed by the `UNLISTEN *` of the next test on that server connection.
        let channel = format!("{CHANNEL}_{}", OwnerId::random());
        self.run_script(&mut receiver, format!("UNLISTEN *; LISTEN {channel}")).await?;
        self.dispatcher.query(Statement::select("SELECT pg_notify($1, '')").bind(channel.clone(), Type::TEXT)).await?;
        let is_delivered = timeout(DELIVERY_TIMEOUT, receiver.receives_on(&channel)).await.unwrap_or(false);

        if !is_delivered {
            self.run_script(&mut receiver, format!("UNLISTEN {channel}")).await?;
            return Ok(None);
        }
        self.run_script(&mut receiver, format!("UNLISTEN {channel}; LISTEN {CHANNEL}")).await?;
        Ok(Some(receiver))
    }

    /// Keeps a connection listening until no watch is left. Gives up the connection for a while whenever the client
    /// reaches a connection limit.
    async fn run(self: Arc<Self>) {
        let mut limit_reached = self.dialer.limit_reached.subscribe();
        loop {
            let resume_at = limit_reached.borrow_and_update().map(|reached| reached + RETRY_AFTER_LIMIT);
            if let Some(resume_at) = resume_at
                && resume_at > Instant::now()
            {
                sleep_until(resume_at).await;
            } else {
                let backoff = tokio::select! {
                    backoff = self.listen() => backoff,
                    _ = limit_reached.changed() => Duration::ZERO,
                };
                self.set_listening(false);
                sleep(backoff).await;
            }
            let mut state = lock(&self.state);
            if state.topics.is_empty() {
                state.task = None;
                return;
            }
        }
    }

    /// Connects and delivers notifications for as long as possible. Returns how long to wait before the next attempt.
    async fn listen(&self) -> Duration {
        match self.connect().await {
            Ok(Some(receiver)) => {
                self.set_listening(true);
                self.receive(receiver).await;
                RETRY_AFTER_FAILURE
            }
            // The test notification did not arrive.
            Ok(None) => RETRY_WITHOUT_DELIVERY,
            Err(_) => RETRY_AFTER_FAILURE,
        }
    }

    /// Wakes the watches that each notification is for, and executes loans. Returns when the connection fails, when it
    /// is no longer in use, or when the main connection has moved to another server.
    async fn receive(&self, mut receiver: Receiver) {
        let first_server = self.dispatcher.server();
        let mut next_loan = self.offer();
        loop {
            let next_ping = Instant::now() + PING_INTERVAL;
            let mut was_lent = false;
            loop {
                tokio::select! {
                    received = receiver.notifications.recv() => {
                        // The channel ends when the connection closes.
                        let Some(notification) = received else { return };
                        if let Some(topic) = lock(&self.state).topics.get(notification.payload()) {
                            topic.send_replace(());
                        }
                    }
                    loan = &mut next_loan => {
                        let Ok(Loan { sql, limit, reply }) = loan else { return };
                        let response = timeout(limit, receiver.connection.query_script(&sql, limit)).await;
                        let Ok(result) = response else { return };
                        was_lent = true;
                        next_loan = self.offer();
                        let _ = reply.send(result);
                    }
                    () = sleep_until(next_ping) => break,
                }
            }

            let has_moved = self.dispatcher.server().is_some_and(|server| Some(server) != first_server);
            let is_unused = !was_lent && lock(&self.state).topics.is_empty();
            if has_moved || is_unused {
                return;
            }
            let ping = self.run_script(&mut receiver, "SELECT".to_owned()).await;
            if ping.is_err() {
                return;
            }
        }
    }

    fn offer(&self) -> oneshot::Receiver<Loan> {
        let (offer, next_loan) = oneshot::channel();
        lock(&self.state).offer = Some(offer);
        next_loan
    }

    async fn run_script(&self, receiver: &mut Receiver, sql: String) -> Result<()> {
        let limit = self.dialer.timeouts.request();
        let response = timeout(limit, receiver.connection.execute(&Statement::script(sql), limit)).await;
        match response {
            Ok(result) => result.map(drop),
            Err(_elapsed) => Err(Error::new(ErrorKind::Unavailable, "no response to LISTEN")),
        }
    }

    fn set_listening(&self, is_listening: bool) {
        self.is_listening.send_if_modified(|current| {
            let has_changed = *current != is_listening;
            *current = is_listening;
            has_changed
        });
    }
}

impl Receiver {
    /// Waits for a notification on `channel`, and returns `false` if the connection closes first. Other channels are
    /// ignored: a pooler can forward notifications that are meant for other clients, and those do not show that this
    /// client's `LISTEN` works.
    async fn receives_on(&mut self, channel: &str) -> bool {
        while let Some(notification) = self.notifications.recv().await {
            if notification.channel() == channel {
                return true;
            }
        }
        false
    }
}

impl Subscription<'_> {
    /// Returns whether notifications arrive from now on.
    pub(crate) fn is_listening(&mut self) -> bool {
        *self.is_listening.borrow_and_update()
    }

    /// Waits for a notification, or until the result of [`is_listening`](Self::is_listening) is out of date.
    pub(crate) async fn changed(&mut self) {
        // The results are ignored, because neither channel can close while this subscription exists.
        tokio::select! {
            _ = self.notified.changed() => {}
            _ = self.is_listening.changed() => {}
        }
    }
}

impl Drop for Subscription<'_> {
    fn drop(&mut self) {
        let mut state = lock(&self.listener.state);
        state.waiters -= usize::from(self.is_waiter);
        // The last subscription to a topic removes the topic. For that, `notified` has to be dropped while the mutex is
        // held, so it is swapped for a placeholder here. Otherwise two concurrent drops could each see the other's
        // receiver, and neither would remove the topic.
        let (_, placeholder) = watch::channel(());
        drop(std::mem::replace(&mut self.notified, placeholder));
        if state.topics.get(&self.topic).is_some_and(watch::Sender::is_closed) {
            state.topics.remove(&self.topic);
        }
    }
}
