//! Creation, permissions, quoting and cleanup.
use std::time::Duration;

use lock_core::{Backend, ErrorKind, Extension, Level};
use lock_lab::{USUAL_TTL, acquires};
use tokio::task::JoinSet;

use crate::support::{
    assert_finds, claim, client, config, is_held, open, split_schema, sql, start, try_lock, until, url,
};

pub(crate) async fn clients_can_race_to_create_the_schema() {
    let server = start(&[]).await;
    for (round, isolation) in ["read%5C%20committed", "repeatable%5C%20read", "serializable"].iter().enumerate() {
        let options = format!("?schema=race{round}&options=-c%20default_transaction_isolation%3D{isolation}");
        let mut attempts = JoinSet::new();
        for _ in 0..12 {
            let lock = client(&url(server.address(), &options)).lock("a");
            attempts.spawn(async move { lock.try_acquire().await.unwrap() });
        }
        assert_eq!(attempts.join_all().await.iter().flatten().count(), 1, "{isolation}");
    }
}

pub(crate) async fn a_role_without_ddl_permission_works_after_the_printed_sql() {
    let server = start(&[]).await;
    sql(&server, r#"CREATE USER "App" PASSWORD 'word'; CREATE USER other PASSWORD 'word'"#).await;
    sql(&server, "ALTER DEFAULT PRIVILEGES REVOKE EXECUTE ON ROUTINES FROM PUBLIC").await;
    let app = format!("postgres://App:word@{}/postgres", server.address());
    let other = format!("postgres://other:word@{}/postgres", server.address());
    let assert_denied = async |url: &str| {
        let error = try_lock(url).await.unwrap_err();
        assert!(error.kind() == ErrorKind::Denied && error.to_string().contains("`lockctl schema`"), "{error}");
    };
    assert_denied(&app).await;
    sql(&server, &config(&app).schema_sql(None)).await;
    let lock = client(&app).lock("a");
    let guard = lock.acquire().await.unwrap();
    assert!(lock.inspect().await.unwrap().is_some());
    lock.force_release(None).await.unwrap();
    guard.lost().await;

    assert_denied(&other).await;
    let script = config(&app).schema_sql(Some("other"));
    sql(&server, &String::from_iter(script.lines().filter(|line| line.starts_with("GRANT")))).await;
    try_lock(&other).await.unwrap();
}

/// A secrets manager such as Vault creates a role for each job, and drops it afterwards.
pub(crate) async fn a_new_role_for_each_job_works_after_the_advice_of_the_error() {
    let server = start(&[]).await;
    sql(&server, "CREATE ROLE jobs; GRANT CREATE ON DATABASE postgres TO jobs").await;
    for role in ["first", "second", "third"] {
        sql(&server, &format!("CREATE USER {role} PASSWORD 'word' IN ROLE jobs")).await;
    }
    let url = |role: &str, options: &str| format!("postgres://{role}:word@{}/postgres?{options}", server.address());
    try_lock(&url("first", "")).await.unwrap();

    let error = try_lock(&url("second", "")).await.unwrap_err().to_string();
    let advice = error.replace("FIRST_ROLE", "first").replace("GROUP_ROLE", "jobs");
    let quoted = Vec::from_iter(advice.split('`').skip(1).step_by(2));
    let [.., statement, option] = quoted[..] else { panic!("{error}") };
    sql(&server, &format!("{statement}; DROP ROLE first")).await;
    // The manual says that existing tables need no option.
    try_lock(&url("second", "")).await.unwrap();

    // With the option, no job's role owns anything, not even a schema that it has created.
    for role in ["second", "third"] {
        try_lock(&url(role, option)).await.unwrap();
        try_lock(&url(role, &format!("{option}&lock_schema=new"))).await.unwrap();
        sql(&server, &format!("DROP ROLE {role}")).await;
    }
}

pub(crate) async fn a_schema_gains_the_second_procedure_and_works_without_it() {
    let server = start(&[]).await;
    sql(&server, "CREATE USER app PASSWORD 'word'; ALTER DEFAULT PRIVILEGES REVOKE EXECUTE ON ROUTINES FROM PUBLIC")
        .await;
    let owner = url(server.address(), "");
    let app = format!("postgres://app:word@{}/postgres", server.address());
    let (released, addition) = split_schema(&app, "-- Second procedure");
    sql(&server, &format!("{released} GRANT CREATE ON SCHEMA fencelock TO app")).await;
    let old = open(&app);
    let mut held = claim("a");
    let token = acquires(&old, &mut held).await.token;
    for url in [&app, &format!("{owner}?create_schema=false")] {
        assert_finds(url, "schema", Level::Note, "lacks the procedure").await;
    }

    assert_finds(&owner, "schema", Level::Good, "created the procedure lock_execute_v2").await;
    assert_finds(&app, "schema", Level::Note, "may not execute it").await;
    let new = open(&owner);
    assert!(is_held(&new, "a").await);
    assert!(matches!(old.extend(&held).await, Ok(Extension::Extended { .. })));
    old.release(&held).await.unwrap();
    assert!(acquires(&new, &mut claim("a")).await.token > token);
    assert!(is_held(&old, "a").await);

    sql(&server, &addition).await;
    let findings = open(&app).preflight(USUAL_TTL).await;
    assert!(findings.iter().all(|finding| finding.check != "schema" && finding.level == Level::Good), "{findings:#?}");
}

pub(crate) async fn a_client_outlives_its_schema() {
    let server = start(&[]).await;
    let backend = open(&url(server.address(), ""));
    let mut held = claim("a");
    acquires(&backend, &mut held).await;
    sql(&server, "DROP SCHEMA fencelock CASCADE").await;
    assert_eq!(backend.extend(&held).await.unwrap(), Extension::Lost);
    acquires(&backend, &mut claim("a")).await;
    sql(&server, &format!("DROP SCHEMA fencelock CASCADE; {}", config("postgres://a/b").schema_sql(None))).await;
    acquires(&backend, &mut claim("a")).await;
}

pub(crate) async fn a_role_needs_only_its_own_empty_schema() {
    let server = start(&[]).await;
    sql(&server, "CREATE USER app PASSWORD 'word'; CREATE SCHEMA fencelock AUTHORIZATION app").await;
    try_lock(&format!("postgres://app:word@{}/postgres", server.address())).await.unwrap();
}

pub(crate) async fn any_schema_name_lock_name_and_label_is_data() {
    let server = start(&[]).await;
    sql(&server, "CREATE DATABASE latin ENCODING 'LATIN1' TEMPLATE template0").await;
    let text = r#"'); DROP TABLE x; -- "$$ $q$ \ % 🔒"#;
    let mut guards = Vec::new();
    for schema in ["locks", "Locks", r#"a"; DROP SCHEMA public; --"#, r"$$'$q$\ @quote@ @schema@", "$q", "a$"] {
        let config = config(&format!("postgres://postgres@{}/latin", server.address())).with_schema(schema).unwrap();
        let locks = lock_core::LockClient::new(lock_postgres::PostgresBackend::new(config));
        guards.push(locks.lock(text).label(text).try_acquire().await.unwrap().expect(schema));
        let holders = locks.list(&text[..5]).await.unwrap();
        assert_eq!((holders[0].name.as_str(), holders[0].label.as_deref()), (text, Some(text)), "{schema}");
    }
}

pub(crate) async fn a_newer_or_incomplete_schema_is_explained() {
    let server = start(&[]).await;
    let url = url(server.address(), "");
    let set_version = "CREATE OR REPLACE FUNCTION fencelock.lock_schema_version() RETURNS int LANGUAGE sql AS 'SELECT";
    try_lock(&url).await.unwrap();
    sql(&server, &format!("{set_version} 2'")).await;
    try_lock(&url).await.unwrap();

    sql(&server, "DROP PROCEDURE fencelock.lock_execute_v1, fencelock.lock_execute_v2").await;
    let error = try_lock(&url).await.unwrap_err();
    assert!(error.kind() == ErrorKind::Unsupported && error.to_string().contains("version 2"), "{error}");

    sql(&server, &format!("{set_version} 1'")).await;
    assert!(try_lock(&url).await.unwrap_err().to_string().contains("is incomplete"));
    sql(&server, "DROP TABLE fencelock.lock_claims CASCADE").await;
    assert_eq!(client(&url).list("").await.unwrap_err().kind(), ErrorKind::Unsupported);

    sql(&server, "CREATE TABLE public.lock_claims AS SELECT 'foreign' AS data").await;
    let error = try_lock(&format!("{url}?schema=public")).await.unwrap_err();
    assert!(error.to_string().contains("\"lock_claims\" already exists"), "{error}");
    assert_eq!(sql(&server, "TABLE public.lock_claims").await, "foreign");
}

pub(crate) async fn expired_rows_are_deleted() {
    let server = start(&[]).await;
    let url = url(server.address(), "");
    let backend = open(&url);
    acquires(&backend, &mut claim("held")).await;
    for number in 0..100 {
        let mut claim = claim(&number.to_string());
        claim.ttl = Duration::from_millis(100);
        acquires(&backend, &mut claim).await;
        if number % 2 == 0 {
            backend.release(&claim).await.unwrap();
        }
    }
    until(&server, "SELECT count(*) = 1 FROM fencelock.lock_claims WHERE expires_at > now()").await;
    try_lock(&url).await.unwrap();
    let names = "SELECT convert_from(name, 'UTF8') FROM fencelock.lock_claims WHERE ticket IS NOT NULL";
    assert_eq!(sql(&server, names).await, "held");
}

pub(crate) async fn locks_are_listed_in_pages() {
    let server = start(&[]).await;
    let locks = client(&url(server.address(), ""));
    let _guard = locks.lock("a").acquire().await.unwrap();
    let readers = "INSERT INTO fencelock.lock_claims SELECT convert_to('b' || n / 2, 'UTF8'), n, now() + '1 hour', \
                   n + 1, n + 1, true FROM generate_series(0, 4999) AS n";
    sql(&server, readers).await;
    // These fill a whole page, which then has no holder.
    let expired = "INSERT INTO fencelock.lock_claims SELECT convert_to('b1-' || n, 'UTF8'), n, now(), n, n \
                   FROM generate_series(1, 2000) AS n";
    sql(&server, expired).await;
    let holders = locks.list("b").await.unwrap();
    assert!(holders.len() == 2500 && holders.is_sorted_by(|a, b| a.name < b.name));
}
