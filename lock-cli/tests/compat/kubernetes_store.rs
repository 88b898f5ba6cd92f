//! The Leases of the Kubernetes backend as entries. A key is a Lease's name. A value has a line for each label,
//! annotation and field of the spec, such as `spec leaseTransitions 0`.
use std::collections::BTreeMap;

use lock_lab::Kubernetes;
use serde_json::{Value, json};

const LEASES: &str = "/apis/coordination.k8s.io/v1/namespaces/default/leases";

pub(crate) async fn load(cluster: &Kubernetes, entries: &BTreeMap<String, String>) {
    for (name, lines) in entries {
        let mut lease = json!({ "metadata": { "name": name } });
        for line in lines.lines() {
            let (section, rest) = line.split_once(' ').unwrap();
            let (field, value) = rest.split_once(' ').unwrap();
            if section == "spec" {
                lease["spec"][field] = value.parse().unwrap();
            } else {
                lease["metadata"][section][field] = value.into();
            }
        }
        let (status, body) = cluster.request("POST", LEASES, &lease.to_string()).await;
        assert_eq!(status, 201, "{body}");
    }
}

pub(crate) async fn dump(cluster: &Kubernetes) -> BTreeMap<String, String> {
    let (_, body) = cluster.request("GET", LEASES, "").await;
    let list: Value = body.parse().unwrap();
    let mut entries = BTreeMap::new();
    for lease in list["items"].as_array().unwrap() {
        let mut lines = Vec::new();
        for section in ["annotations", "labels"] {
            for (field, value) in lease["metadata"][section].as_object().unwrap() {
                lines.push(format!("{section} {field} {}", value.as_str().unwrap()));
            }
        }
        for (field, value) in lease["spec"].as_object().unwrap() {
            lines.push(format!("spec {field} {value}"));
        }
        lines.sort();
        entries.insert(lease["metadata"]["name"].as_str().unwrap().to_owned(), lines.join("\n"));
    }
    entries
}
