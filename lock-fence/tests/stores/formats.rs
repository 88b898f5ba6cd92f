//! Each fence reads and writes the released records, which `98077d3.toml` lists.
use std::collections::BTreeMap;
use std::fs;
use std::sync::Arc;

use etcd_client::GetOptions;
use futures_util::TryStreamExt;
use lock_core::{LockClient, MemoryBackend};
use object_store::memory::InMemory;
use object_store::{ObjectStore, ObjectStoreExt};
use redis::AsyncCommands;

use crate::locks::{permit, reader, stale, writer};
use crate::resource::{self, Object, Resource};
use crate::store::Store;

/// Rows, keys, objects or files, with their contents.
type Entries = BTreeMap<String, String>;

/// `load` stores an entry and `dump` returns all of them, both without the fence's code.
async fn check(
    format: &str,
    open: impl AsyncFn(&str) -> Box<dyn Resource>,
    load: impl AsyncFn(&str, &str),
    dump: impl AsyncFn() -> Entries,
) {
    let fixtures: BTreeMap<String, [Entries; 2]> = toml::from_str(include_str!("98077d3.toml")).unwrap();
    let [after_writer, after_all] = &fixtures[format];
    let written = open("order").await;
    written.enter(&*writer(8).await).await.unwrap();
    assert_eq!(&dump().await, after_writer);
    written.enter(&*reader(9).await).await.unwrap();
    written.enter(&*permit(3).await).await.unwrap();
    assert_eq!(&dump().await, after_all);

    for (name, entries, highest) in [("first", after_writer, 8), ("second", after_all, 9)] {
        for (key, value) in entries {
            load(&key.replace("order", name), value).await;
        }
        let loaded = open(name).await;
        assert_eq!(stale(loaded.enter(&*writer(7).await).await), [7, highest]);
        assert_eq!(stale(loaded.enter(&*reader(7).await).await), [7, 8]);
        loaded.enter(&*writer(10).await).await.unwrap();
    }
    assert_eq!(stale(open("second").await.enter(&*permit(2).await).await), [2, 3]);

    // The name of a lock's own record is a part of the format.
    let before = dump().await;
    let locks = LockClient::builder(MemoryBackend::new()).token_offset(7).build();
    written.enter_for_lock(&locks.lock("Order/é-1_a.b").acquire().await.unwrap()).await.unwrap();
    let name = match format {
        "sql" => "Order/é-1_a.b",
        "redis" => "fence:Order/é-1_a.b",
        "etcd" => "fences/Order/é-1_a.b",
        "object" => "locks/=4Frder=2F=C3=A9-1_a=2Eb",
        _ => "=4Frder=2F=C3=A9-1_a=2Eb",
    };
    let template = if format == "etcd" { "order/token" } else { "order" };
    let added = after_writer.iter().map(|(key, value)| (key.replace(template, name), value.clone()));
    assert_eq!(dump().await, Entries::from_iter(before.into_iter().chain(added)));
}

async fn check_store(store: &Store, format: &str, load: impl AsyncFn(&str, &str), dump: impl AsyncFn() -> Entries) {
    check(format, async |name| resource::open(store.kind, &store.location(), name).await, load, dump).await;
}

macro_rules! check_sql {
    ($store:expr, $pool:expr) => {{
        let pool = $pool;
        let load = async |name: &str, tokens: &str| {
            let (token, written) = tokens.split_once(' ').unwrap();
            let insert = sqlx::query("INSERT INTO fences VALUES ($1, CAST($2 AS BIGINT), CAST($3 AS BIGINT))");
            insert.bind(name).bind(token).bind(written).execute(&pool).await.unwrap();
        };
        let select = "SELECT name, token || ' ' || written FROM fences";
        let dump = async || Entries::from_iter(sqlx::query_as(select).fetch_all(&pool).await.unwrap());
        check_store($store, "sql", load, dump).await;
    }};
}

pub(crate) async fn are_kept_in_postgres() {
    let store = Store::start("postgres").await;
    check_sql!(&store, resource::postgres(store.address()).await);
}

pub(crate) async fn are_kept_in_sqlite() {
    let store = Store::start("sqlite").await;
    check_sql!(&store, resource::sqlite(&store.location()).await);
}

pub(crate) async fn are_kept_in_mysql() {
    let store = Store::start("mysql").await;
    let sql = async |sql: &str| lock_lab::mysql_query(store.address(), sql).await.unwrap();
    let load = async |name: &str, tokens: &str| {
        sql(&format!("INSERT INTO fences VALUES ('{name}', {})", tokens.replace(' ', ", "))).await;
    };
    let dump = async || {
        let rows = sql("SELECT name, CONCAT(token, ' ', written) FROM fences").await;
        let rows = rows.lines().map(|row| row.split_once('\t').unwrap());
        rows.map(|(name, tokens)| (name.to_owned(), tokens.to_owned())).collect()
    };
    check_store(&store, "sql", load, dump).await;
}

pub(crate) async fn are_kept_in_redis() {
    let store = Store::start("redis").await;
    let connection = resource::redis(store.address()).await;
    let load = async |entry: &str, value: &str| {
        let (key, field) = entry.split_once('\n').unwrap();
        connection.clone().hset(key, field, value).await.unwrap()
    };
    let dump = async || {
        let mut entries = Entries::new();
        for key in connection.clone().keys::<_, Vec<String>>("*").await.unwrap() {
            let fields: Entries = connection.clone().hgetall(&key).await.unwrap();
            entries.extend(fields.into_iter().map(|(field, value)| (format!("{key}\n{field}"), value)));
        }
        entries
    };
    check_store(&store, "redis", load, dump).await;
}

pub(crate) async fn are_kept_in_etcd() {
    let store = Store::start("etcd").await;
    let etcd = resource::etcd(store.address()).await;
    let load = async |key: &str, value: &str| _ = etcd.kv_client().put(key, value, None).await.unwrap();
    let dump = async || {
        let all = etcd.kv_client().get("", Some(GetOptions::new().with_all_keys())).await.unwrap();
        all.kvs().iter().map(|kv| (kv.key_str().unwrap().into(), kv.value_str().unwrap().into())).collect()
    };
    check_store(&store, "etcd", load, dump).await;
}

pub(crate) async fn are_kept_in_objects() {
    let objects = Arc::new(InMemory::new());
    let open = async |name: &str| Box::new(Object::new(Arc::clone(&objects), name.to_owned()).await) as _;
    let load = async |path: &str, data: &str| _ = objects.put(&path.into(), data.to_owned().into()).await.unwrap();
    let dump = async || {
        let mut entries = Entries::new();
        for object in objects.list(None).try_collect::<Vec<_>>().await.unwrap() {
            let data = objects.get(&object.location).await.unwrap().bytes().await.unwrap();
            entries.insert(object.location.to_string(), String::from_utf8(data.into()).unwrap());
        }
        entries
    };
    check("object", open, load, dump).await;
}

pub(crate) async fn are_kept_in_files() {
    let store = Store::start("file").await;
    let directory = store.directory.path();
    let load = async |name: &str, text: &str| fs::write(directory.join(name), text).unwrap();
    let dump = async || {
        let files = fs::read_dir(directory).unwrap().map(Result::unwrap);
        files.map(|file| (file.file_name().into_string().unwrap(), fs::read_to_string(file.path()).unwrap())).collect()
    };
    check_store(&store, "file", load, dump).await;
}
