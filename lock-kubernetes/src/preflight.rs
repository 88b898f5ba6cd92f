//! Checks the namespace and the permissions, without storing anything.
use futures_util::future::try_join_all;
use hyper::{Method, StatusCode};
use lock_core::{Error, ErrorKind, Finding, Result};
use serde_json::{Value, json};

use crate::api::{ApiClient, Request};
use crate::namespace::Namespace;

/// Each verb, and the consequence if it is missing and locks still work.
const VERBS: [(&str, Option<&str>); 6] = [
    ("get", None),
    ("create", None),
    ("update", None),
    ("list", Some("locks cannot be listed, watched or migrated, and the Leases of crashed clients remain")),
    ("watch", Some("waiters poll, and a holder detects a force-release only at its next extension")),
    ("delete", Some("one Lease remains for each lock name")),
];

/// Checks the connection and the namespace, normally with one request. It fails only if no lock could be acquired.
pub(crate) async fn check(api: &ApiClient, namespace: &Namespace) -> Result<Vec<Finding>> {
    let creation = namespace.try_creation(api).await?;
    let mut findings = api.findings();
    if creation.lacks("namespaces") || creation.is_terminating() {
        findings.push(Finding::refused("namespace", creation.error(), "check the namespace in the URL"));
    } else if creation.status == StatusCode::FORBIDDEN {
        findings.extend(missing_permissions(api, &namespace.name).await);
    } else if let Err(error) = creation.into_object("Lease") {
        // A denial may concern only the test Lease, as that of a webhook that does not support a dry run.
        if error.kind() != ErrorKind::Denied {
            return Err(error);
        }
    }
    Ok(findings)
}

/// Returns a refusal if the reviews show that the user cannot update any Lease. A Role with `resourceNames` or an
/// admission policy can deny the test Lease, and still permit locks.
async fn missing_permissions(api: &ApiClient, namespace: &str) -> Option<Finding> {
    let rules = update_rules(api, namespace).await;
    if !rules.is_ok_and(|rules| rules.is_empty()) {
        return None;
    }
    let findings = permissions(api, namespace).await.unwrap_or_default();
    findings.into_iter().find(|finding| finding.error.is_some())
}

/// Reviews the permission for each verb.
pub(crate) async fn permissions(api: &ApiClient, namespace: &str) -> Result<Vec<Finding>> {
    let reviews = VERBS.map(|(verb, _)| {
        let access =
            json!({ "namespace": namespace, "group": "coordination.k8s.io", "resource": "leases", "verb": verb });
        review(api, "SelfSubjectAccessReview", json!({ "resourceAttributes": access }))
    });
    let reviews = VERBS.into_iter().zip(try_join_all(reviews).await?);
    let missing = Vec::from_iter(reviews.filter(|(_, status)| status["allowed"] != true).map(|(verb, _)| verb));
    let describe = |verbs: &str| format!("no permission to {verbs} leases in the namespace \"{namespace}\"");
    let required = Vec::from_iter(missing.iter().filter(|(_, effect)| effect.is_none()).map(|(verb, _)| *verb));
    if missing.is_empty() {
        Ok(vec![Finding::good("rights", format!("all verbs are permitted on leases in the namespace \"{namespace}\""))])
    } else if required.is_empty() {
        let warning = |(verb, effect): (&str, Option<&str>)| {
            Finding::warning(
                "rights",
                describe(verb),
                effect.unwrap_or_default(),
                format!("add \"{verb}\" to the Role"),
            )
        };
        Ok(missing.into_iter().map(warning).collect())
    } else if update_rules(api, namespace).await?.iter().any(|rule| rule["resourceNames"].is_array()) {
        let limit =
            if required.contains(&"create") { ", and without \"create\" only if their Leases exist" } else { "" };
        Ok(vec![Finding::note("rights", "the Role has resourceNames", format!("only those locks work{limit}"))])
    } else {
        let error = Error::new(ErrorKind::Denied, describe(&required.join(", ")));
        Ok(vec![Finding::refused("rights", error, "check that the namespace exists, and its Role and RoleBinding")])
    }
}

/// Returns the user's rules that permit updating a Lease.
async fn update_rules(api: &ApiClient, namespace: &str) -> Result<Vec<Value>> {
    let status = review(api, "SelfSubjectRulesReview", json!({ "namespace": namespace })).await?;
    let covers =
        |list: &Value, item: &str| list.as_array().into_iter().flatten().any(|each| each == item || each == "*");
    let rules = status["resourceRules"].as_array().into_iter().flatten();
    Ok(rules.filter(|rule| covers(&rule["resources"], "leases") && covers(&rule["verbs"], "update")).cloned().collect())
}

/// Every authenticated user may request a review of its own permissions.
async fn review(api: &ApiClient, kind: &str, spec: Value) -> Result<Value> {
    let path = format!("/apis/authorization.k8s.io/v1/{}s", kind.to_ascii_lowercase());
    let response = api.send(&Request::new(Method::POST, path, &json!({ "spec": spec }))).await?;
    Ok(response.into_object(kind)?["status"].take())
}
