use futures_util::future::join_all;
use lock_core::{Backend, Claim, ErrorKind, Finding};
use lock_net::verification_warning;
use tokio::time::timeout;

use crate::dial::Dialer;
use crate::dispatcher::Dispatcher;
use crate::error::column;
use crate::listener::Listener;
use crate::settings::Settings;
use crate::statement::Statement;

/// Checks the settings, and acquires, extends and releases a lock, which creates the schema.
pub(crate) async fn essential_checks(backend: &dyn Backend, dialer: &Dialer, dispatcher: &Dispatcher) -> Vec<Finding> {
    let config = &dialer.config;
    let settings = match Settings::read(dispatcher, &config.schema).await {
        Ok(settings) => settings,
        Err(error) => return vec![Finding::refused("connection", error, "")],
    };
    let mut findings = settings.findings();
    findings.push(match Claim::on_trial().try_out(backend).await {
        Ok(()) => Finding::good("rights", format!("a lock in {} was acquired, extended and released", config.schema)),
        Err(error) if error.kind() == ErrorKind::Unavailable && settings.waits_for_standby => {
            Finding::refused("standbys", error, "check the standbys in synchronous_standby_names")
        }
        Err(error) => Finding::refused("rights", error, ""),
    });
    // Optional TLS is no weaker than plain text, which gets no warning on any backend.
    findings.extend(verification_warning(config.tls.settings.as_ref()).filter(|_| config.tls.is_required).map(
        |mut warning| {
            "set sslmode=verify-full, with sslrootcert= for a private authority".clone_into(&mut warning.remedy);
            warning
        },
    ));
    findings
}

/// Runs the checks that need other connections.
pub(crate) async fn connection_checks(dialer: &Dialer, listener: &Listener) -> Vec<Finding> {
    let (notifications, hosts) = tokio::join!(notifications(dialer, listener), primaries(dialer));
    [notifications].into_iter().chain(hosts).collect()
}

async fn notifications(dialer: &Dialer, listener: &Listener) -> Finding {
    let note = |found: &str| Finding::note("notifications", found, "waiters poll, which delays each handover");
    if !dialer.config.listens {
        return note("notifications are disabled");
    }
    match timeout(dialer.timeouts.request(), listener.connect()).await {
        Ok(Ok(Some(_))) => Finding::good("notifications", "a notification arrived"),
        Ok(Ok(None)) => note("LISTEN delivers nothing, as behind a pooler in transaction mode"),
        Ok(Err(error)) => note(&format!("cannot listen: {error}")),
        Err(_) => note("the check timed out"),
    }
}

/// Checks that at most one of several hosts accepts writes. Two hosts may be poolers for the same server.
async fn primaries(dialer: &Dialer) -> Option<Finding> {
    let hosts = &dialer.config.endpoints;
    if hosts.len() < 2 {
        return None;
    }
    let limit = dialer.timeouts.request();
    let start_time = async |index: usize| {
        let mut connection = dialer.dial_host(index).await.ok()?;
        let sql = "SELECT date_part('epoch', pg_postmaster_start_time())::text";
        column::<String>(connection.execute(&Statement::new(sql), limit).await.ok()?.first(), 0).ok()
    };
    let start_times = join_all((0..hosts.len()).map(|index| timeout(limit, start_time(index)))).await;
    let writable = Vec::from_iter(hosts.iter().zip(start_times).filter_map(|(host, time)| Some((host, time.ok()??))));
    let names = Vec::from_iter(writable.iter().map(|(host, _)| host.to_string())).join(", ");
    Some(match writable.as_slice() {
        [] => Finding::note("hosts", "the hosts did not respond", "they were not compared"),
        [(_, first), others @ ..] if others.iter().any(|(_, other)| other != first) => Finding::warning(
            "hosts",
            format!("several servers accept writes: {names}"),
            "clients on different servers have no mutual exclusion",
            "list only one primary and its standbys",
        ),
        _ => Finding::good("hosts", format!("the primary is {names}")),
    })
}
