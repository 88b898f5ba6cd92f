//! With an empty prefix, any key of an application has the name of a lock.
use lock_lab::{Server, redis};
use redis::{Client, Commands};

use crate::support::service::assert_failed;
use crate::support::{Locks, done};

pub(super) async fn a_force_release_keeps_an_applications_key_unless_it_is_confirmed() {
    let servers = Server::start_together(|ports: [_; 3]| ports.map(redis)).await.unwrap();
    let addresses = servers.each_ref().map(|server| server.address().to_string());
    let release = async |url: &str, name| done(&mut Locks::at(url).lockctl(&["release", name, "--force"])).await;
    let redis = format!("redis://{}?prefix=", addresses[0]);
    let redlock = format!("redlock://{}?prefix=", addresses.join(","));
    let mut clients = addresses.map(|address| Client::open(format!("redis://{address}")).unwrap());

    for (url, count) in [(&redis, 1), (&redlock, 3)] {
        let clients = &mut clients[..count];
        for client in clients.iter_mut() {
            let () = client.set("counter", "4711").unwrap();
            let () = client.set("mode", "shared").unwrap();
            let () = client.set_ex("foreign-lock", "4711", 600).unwrap();
            let () = client.set("persisted-lock", format!("{} 7 about", "a".repeat(32))).unwrap();
        }
        for name in ["counter", "mode"] {
            assert_failed(&release(url, name).await, 77, "delete_foreign=true");
            assert!(clients.iter_mut().all(|client| client.exists(name).unwrap()), "{url} {name}");
        }
        let confirmed = format!("{url}&delete_foreign=true");
        for (url, name) in [(url, "foreign-lock"), (url, "persisted-lock"), (&confirmed, "counter")] {
            let released = release(url, name).await;
            assert!(released.stdout.contains("was force-released"), "{released:?}");
            assert!(Locks::at(url).inspect(name).await.is_null(), "{url} {name}");
        }
    }

    // An application usually has its data on only one of the servers.
    let () = clients[1].set("local", "4711").unwrap();
    assert!(release(&redlock, "local").await.stdout.contains("was not held"));
    assert_eq!(clients[1].get("local"), Ok(4711));
}
