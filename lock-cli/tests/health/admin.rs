//! The commands of an administrator. Each function applies its change if `is_on`, and otherwise reverts it.
use std::process::Command;

use etcd_client::{AlarmAction, AlarmOptions, AlarmType};
use lock_lab::{MINIO_KEYS, ZOOKEEPER, mysql_query, psql};
use lock_matrix::{Deployment, Kind, PASSWORD};
use serde_json::json;
use zookeeper_client::{Acl, AuthId, Permission};

use crate::support::service::redis_command;

/// Withdraws the permission to write from the user `successor`. On ZooKeeper, it does so from every user.
pub(super) async fn deny(service: &Deployment, is_on: bool) {
    match service.kind {
        Kind::Redis | Kind::RedisCluster | Kind::Redlock => {
            redis(service, if is_on { "ACL SETUSER successor -@write" } else { "ACL SETUSER successor +@all" }).await;
        }
        Kind::Etcd => {
            let action = if is_on { "revoke-role" } else { "grant-role" };
            let endpoint = format!("--endpoints={}", service.addresses()[0]);
            let options = [&endpoint, "--user=root:fixed", "--dial-timeout=60s", "--command-timeout=60s"];
            run(Command::new("etcdctl").args(options).args(["user", action, "successor", "successor"]));
        }
        Kind::ZooKeeper => {
            let client = zookeeper_client::Client::connect(&service.addresses()[0].to_string()).await.unwrap();
            let permission = if is_on { Permission::READ | Permission::ADMIN } else { Permission::ALL };
            client.set_acl("/lock", &[Acl::new(permission, AuthId::anyone())], None).await.unwrap();
        }
        Kind::Postgres | Kind::MySql => {
            let tables =
                if service.kind == Kind::MySql { "fencelock_records" } else { "ALL TABLES IN SCHEMA fencelock" };
            let (verb, preposition) = if is_on { ("REVOKE", "FROM") } else { ("GRANT", "TO") };
            sql(service, &format!("{verb} INSERT ON {tables} {preposition} successor")).await;
        }
        Kind::Kubernetes => {
            let verbs = if is_on { "get,list,watch,update,delete" } else { "*" };
            let role =
                format!("-n default create role successor --verb={verbs} --resource=leases --dry-run=client -oyaml");
            service.kubernetes().kubectl("-n default replace -f -", &service.kubernetes().kubectl(&role, ""));
        }
        // MinIO's API for users is encrypted, so this revokes the key of `app`.
        Kind::S3 => service.set_password(if is_on { "another-password" } else { PASSWORD }).await,
        kind => unreachable!("{kind:?}"),
    }
}

/// Makes the service exceed its limit of memory or its quota.
pub(super) async fn fill(service: &Deployment, is_on: bool) {
    match service.kind {
        Kind::Redis | Kind::RedisCluster | Kind::Redlock => {
            redis(service, &format!("CONFIG SET maxmemory {}", u8::from(is_on))).await;
        }
        Kind::Etcd => {
            let mut etcd = etcd_client::Client::connect([service.addresses()[0].to_string()], None).await.unwrap();
            let mut options = AlarmOptions::new();
            options.with_member(etcd.status().await.unwrap().header().unwrap().member_id());
            let action = if is_on { AlarmAction::Activate } else { AlarmAction::Deactivate };
            etcd.alarm(action, AlarmType::Nospace, Some(options)).await.unwrap();
        }
        Kind::ZooKeeper => {
            let mut client = Command::new(ZOOKEEPER.name.replace("zkServer", "zkCli"));
            client.current_dir(service.servers()[0].directory()).args(["-server", &service.addresses()[0].to_string()]);
            run(client.args(if is_on { "setquota -N 1 /lock" } else { "delquota /lock" }.split(' ')));
        }
        Kind::Kubernetes if is_on => {
            let leases = "count/leases.coordination.k8s.io";
            service.kubernetes().kubectl(&format!("-n default create quota locks --hard={leases}=0"), "");
            // The cluster has no controller that would set the status.
            let status = json!({ "status": { "hard": { leases: "0" }, "used": { leases: "0" } } }).to_string();
            let path = "/api/v1/namespaces/default/resourcequotas/locks/status";
            assert_eq!(service.kubernetes().request("PATCH", path, &status).await.0, 200);
        }
        Kind::Kubernetes => drop(service.kubernetes().kubectl("-n default delete quota locks --wait=false", "")),
        Kind::S3 => {
            let (user, password) = MINIO_KEYS;
            let quota = json!({ "quota": u8::from(is_on), "quotatype": "hard" }).to_string();
            let mut curl = Command::new("curl");
            curl.args("-q --silent --fail-with-body --noproxy * --max-time 60 -X PUT".split(' '));
            curl.args(["--aws-sigv4", "aws:amz:us-east-1:s3", "--user", &format!("{user}:{password}")]);
            curl.args(["--header", "x-amz-content-sha256: UNSIGNED-PAYLOAD", "--data", &quota]);
            run(curl.arg(format!("http://{}/minio/admin/v3/set-bucket-quota?bucket=shop", service.addresses()[0])));
        }
        kind => unreachable!("{kind:?}"),
    }
}

/// Makes the service reject writes, and still respond to reads.
pub(super) async fn make_read_only(service: &Deployment, is_on: bool) {
    match service.kind {
        Kind::Redis | Kind::RedisCluster | Kind::Redlock => {
            redis(service, &format!("CONFIG SET min-replicas-to-write {}", u8::from(is_on))).await;
        }
        // The remaining server has no quorum.
        Kind::ZooKeeper if is_on => service.servers()[1..].iter().for_each(|server| server.kill().unwrap()),
        Kind::ZooKeeper => service.restart(lock_lab::Data::Kept).await,
        Kind::Postgres => {
            sql(service, &format!("ALTER SYSTEM SET default_transaction_read_only = {is_on}")).await;
            sql(service, "SELECT pg_reload_conf()").await;
        }
        Kind::MySql => sql(service, &format!("SET GLOBAL read_only = {is_on}")).await,
        kind => unreachable!("{kind:?}"),
    }
}

/// Sends a command to all servers, or to one primary of a cluster.
async fn redis(service: &Deployment, command: &str) {
    let skipped = if service.kind == Kind::RedisCluster { 2 } else { 0 };
    for server in &service.servers()[skipped..] {
        redis_command(server, command).await;
    }
}

async fn sql(service: &Deployment, statement: &str) {
    if service.kind == Kind::MySql {
        mysql_query(service.addresses()[0], statement).await.unwrap();
    } else {
        run(psql(service.addresses()[0]).args(["-c", statement]));
    }
}

pub(super) fn run(command: &mut Command) {
    let output = command.output().unwrap();
    assert!(output.status.success(), "{command:?}: {output:?}");
}
