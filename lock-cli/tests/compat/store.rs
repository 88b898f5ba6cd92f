//! Raw access to a service's data, without the backend's code.
use std::any::Any;
use std::collections::BTreeMap;
use std::fs;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};

use etcd_client::{GetOptions, PutOptions};
use lock_matrix::{Deployment, Kind};
use redis::Commands;
use zookeeper_client::{Acls, CreateMode};

use super::{file_store, kubernetes_store, mysql_store, postgres_store, s3_store};

/// Keys, znodes, rows, Leases, objects or files, with their contents. On Redis, a line feed separates a hash from a
/// field, and a carriage return a sorted set from a member.
pub(crate) type Entries = BTreeMap<String, String>;

const TTL_SECONDS: u32 = 300;

#[derive(Default)]
pub(crate) struct Loaded {
    /// The fencing token, if the server assigns it.
    pub(crate) token: Option<u64>,
    /// The session or file that keeps the lock held.
    _holder: Option<Box<dyn Any>>,
}

/// Returns the text of `fixtures/<scheme>/<format>.toml`.
pub(crate) fn read_fixture(kind: Kind, format: &str) -> String {
    let path = format!("{}/tests/compat/fixtures/{}/{format}.toml", env!("CARGO_MANIFEST_DIR"), kind.scheme());
    fs::read_to_string(path).unwrap()
}

/// Stores the entries of a lock.
pub(crate) async fn load(deployment: &Deployment, entries: &Entries) -> Loaded {
    let addresses = deployment.addresses();
    let mut loaded = Loaded::default();
    match deployment.kind {
        Kind::File => loaded._holder = Some(Box::new(file_store::load(&directory(deployment), entries))),
        Kind::Postgres => postgres_store::load(addresses[0], entries),
        Kind::MySql => mysql_store::load(addresses[0], entries).await,
        Kind::Kubernetes => kubernetes_store::load(deployment.kubernetes(), entries).await,
        Kind::S3 => s3_store::load(addresses[0], entries).await,
        Kind::Redis | Kind::RedisCluster | Kind::Redlock => {
            for mut connection in addresses.into_iter().map(redis) {
                for (key, value) in entries {
                    load_key(&mut connection, key, value);
                }
            }
        }
        Kind::Etcd => {
            let mut client = etcd(addresses[0]).await;
            let lease = client.lease_grant(TTL_SECONDS.into(), None).await.unwrap().id();
            for (key, value) in entries {
                let put = client.put(&**key, &**value, Some(PutOptions::new().with_lease(lease))).await.unwrap();
                loaded.token = Some(put.header().unwrap().revision().unsigned_abs());
            }
        }
        Kind::ZooKeeper => {
            let client = zookeeper(addresses[0]).await;
            let options = |mode: CreateMode| mode.with_acls(Acls::anyone_all());
            for (path, data) in entries {
                let (parent, _) = path.rsplit_once('/').unwrap();
                client.mkdir(parent, &options(CreateMode::Container)).await.unwrap();
                let (stat, _) = client.create(path, data.as_bytes(), &options(CreateMode::Ephemeral)).await.unwrap();
                loaded.token = Some(stat.czxid.unsigned_abs());
            }
            loaded._holder = Some(Box::new(client));
        }
        _ => unreachable!("it has no released format"),
    }
    loaded
}

/// Returns what the service stores, except for directories and the leftovers of preflight checks.
pub(crate) async fn dump(deployment: &Deployment) -> Entries {
    let addresses = deployment.addresses();
    let mut entries = Entries::new();
    match deployment.kind {
        Kind::File => entries = dump_files(&directory(deployment)),
        Kind::Postgres => entries = postgres_store::dump(addresses[0]),
        Kind::MySql => entries = mysql_store::dump(addresses[0]).await,
        Kind::Kubernetes => entries = kubernetes_store::dump(deployment.kubernetes()).await,
        Kind::S3 => entries = s3_store::dump(addresses[0]).await,
        Kind::Redis | Kind::RedisCluster | Kind::Redlock => {
            for mut connection in addresses.into_iter().map(redis) {
                for key in connection.keys::<_, Vec<String>>("*").unwrap() {
                    entries.extend(dump_key(&mut connection, key));
                }
            }
        }
        Kind::Etcd => {
            let all = etcd(addresses[0]).await.get("", Some(GetOptions::new().with_all_keys())).await.unwrap();
            entries.extend(all.kvs().iter().map(|kv| (kv.key_str().unwrap().into(), kv.value_str().unwrap().into())));
        }
        Kind::ZooKeeper => {
            let client = zookeeper(addresses[0]).await;
            let mut pending = vec!["/".to_owned()];
            while let Some(parent) = pending.pop() {
                // The server deletes empty containers at any time.
                for node in client.list_children(&parent).await.unwrap_or_default() {
                    let path = format!("{}/{node}", parent.trim_end_matches('/'));
                    if let Ok((data, _)) = client.get_data(&path).await
                        && !data.is_empty()
                    {
                        entries.insert(path.clone(), String::from_utf8(data).unwrap());
                    }
                    pending.push(path);
                }
            }
        }
        _ => unreachable!("it has no released format"),
    }
    // A tombstone depends on timing, and concerns only the client that wrote it.
    entries.retain(|key, _| !key.contains("trial of ") && !key.contains("released"));
    entries
}

fn directory(deployment: &Deployment) -> PathBuf {
    deployment.url().trim_start_matches("file:").into()
}

fn load_key(connection: &mut redis::Connection, key: &str, value: &str) {
    let mut pipeline = redis::pipe();
    match (key.split_once('\n'), key.split_once('\r')) {
        (Some((key, field)), _) => pipeline.hset(key, field, value).expire(key, TTL_SECONDS.into()),
        (_, Some((key, member))) => pipeline.zadd(key, member, value).expire(key, TTL_SECONDS.into()),
        _ => pipeline.set_ex(key, value, TTL_SECONDS.into()),
    };
    // In a cluster, one node stores the key, and the others redirect.
    if let Err(error) = pipeline.exec(connection) {
        assert!(error.to_string().contains("Moved"), "{error}");
    }
}

fn dump_key(connection: &mut redis::Connection, key: String) -> Entries {
    let (separator, parts): (char, Vec<(String, String)>) =
        match connection.key_type::<_, String>(&key).unwrap().as_str() {
            "hash" => ('\n', connection.hgetall(&key).unwrap()),
            "zset" => ('\r', connection.zrange_withscores(&key, 0, -1).unwrap()),
            _ => return Entries::from_iter(connection.get::<_, Option<String>>(&key).unwrap().map(|it| (key, it))),
        };
    parts.into_iter().map(|(part, value)| (format!("{key}{separator}{part}"), value)).collect()
}

/// Extends [`file_store::dump`], which knows no subdirectories of a lock, by reading a flat copy.
fn dump_files(root: &Path) -> Entries {
    let copy = tempfile::tempdir().unwrap();
    let children = |directory: &Path| fs::read_dir(directory).unwrap().map(|entry| entry.unwrap().path());
    let name = |path: &Path| path.file_name().unwrap().to_str().unwrap().to_owned();
    for lock in children(root).filter(|lock| !name(lock).starts_with('.')) {
        let flat = copy.path().join(name(&lock));
        fs::create_dir(&flat).unwrap();
        for path in children(&lock) {
            if !path.is_dir() {
                fs::copy(&path, flat.join(name(&path))).unwrap();
                continue;
            }
            for inner in children(&path) {
                fs::copy(&inner, flat.join(format!("{}\n{}", name(&path), name(&inner)))).unwrap();
            }
        }
    }
    let records = file_store::dump(copy.path()).into_iter().map(|(path, body)| (path.replace('\n', "/"), body));
    let watermarks = children(root).filter(|path| name(path) == ".watermarks").flat_map(|path| children(&path));
    let entry =
        |file: PathBuf| (file.strip_prefix(root).unwrap().display().to_string(), fs::read_to_string(file).unwrap());
    records.chain(watermarks.flat_map(|path| children(&path)).map(entry)).collect()
}

pub(super) fn redis(address: SocketAddr) -> redis::Connection {
    redis::Client::open(format!("redis://{address}")).unwrap().get_connection().unwrap()
}

async fn etcd(address: SocketAddr) -> etcd_client::Client {
    etcd_client::Client::connect([address.to_string()], None).await.unwrap()
}

async fn zookeeper(address: SocketAddr) -> zookeeper_client::Client {
    let connector = zookeeper_client::Client::connector().with_session_timeout(lock_lab::USUAL_TTL);
    connector.connect(&address.to_string()).await.unwrap()
}
