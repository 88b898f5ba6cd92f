//! Checks the namespace and the permissions, without storing anything.
use futures_util::future::try_join_all;
use hyper::{Method, StatusCode};
use lock_core::{Error, ErrorKind, Finding, Result};
use serde_json::{Value, json};

use crate::api::{ApiClient, Request};
use crate::namespace::Namespace;

/// An operation on Leases that the user's Role should permit.
struct Verb {
    name: &'static str,
    /// The consequence of a missing permission, or `None` if no lock works without it.
    if_missing: Option<&'static str>,
}

const VERBS: [Verb; 6] = [
    Verb { name: "get", if_missing: None },
    Verb { name: "create", if_missing: None },
    Verb { name: "update", if_missing: None },
    Verb {
        name: "list",
        if_missing: Some("locks cannot be listed, watched or migrated, and the Leases of crashed clients remain"),
    },
    Verb {
        name: "watch",
        if_missing: Some("waiters poll, and a holder detects a force-release only at its next extension"),
    },
    Verb { name: "delete", if_missing: Some("one Lease remains for each lock name") },
];

/// Checks the connection and the namespace, normally with one request. The check fails only for a problem that would
/// prevent the client from acquiring any lock.
pub(crate) async fn check(api: &ApiClient, namespace: &Namespace) -> Result<Vec<Finding>> {
    let creation = namespace.try_creation(api).await?;
    let mut findings = api.findings();
    if creation.lacks("namespaces") || creation.is_terminating() {
        findings.push(Finding::refused("namespace", creation.error(), "check the namespace in the URL"));
    } else if creation.status == StatusCode::FORBIDDEN {
        findings.extend(missing_permissions(api, &namespace.name).await);
    } else if let Err(error) = creation.into_object("Lease") {
        // Ignore a denial, since it may apply only to the dry run. For example, a webhook may not support dry runs.
        if error.kind() != ErrorKind::Denied {
            return Err(error);
        }
    }
    Ok(findings)
}

/// Returns a refusal if the server's permission reviews show that the user cannot update any Lease.
///
/// A denied dry run does not prove that by itself. A Role with `resourceNames`, or an admission policy, can deny the
/// dry run and still permit locks.
async fn missing_permissions(api: &ApiClient, namespace: &str) -> Option<Finding> {
    let rules = update_rules(api, namespace).await.ok()?;
    if !rules.is_empty() {
        return None;
    }
    let findings = permissions(api, namespace).await.unwrap_or_default();
    findings.into_iter().find(|finding| finding.error.is_some())
}

/// Reviews the permission for each verb.
pub(crate) async fn permissions(api: &ApiClient, namespace: &str) -> Result<Vec<Finding>> {
    let missing = missing_verbs(api, namespace).await?;
    if missing.is_empty() {
        let found = format!("all verbs are permitted on leases in the namespace \"{namespace}\"");
        return Ok(vec![Finding::good("rights", found)]);
    }

    let describe = |verbs: &str| format!("no permission to {verbs} leases in the namespace \"{namespace}\"");
    let mut warnings = Vec::new();
    let mut required = Vec::new();
    for Verb { name, if_missing } in missing {
        match if_missing {
            Some(consequence) => {
                let remedy = format!("add \"{name}\" to the Role");
                warnings.push(Finding::warning("rights", describe(name), consequence, remedy));
            }
            None => required.push(name),
        }
    }
    if required.is_empty() {
        return Ok(warnings);
    }

    let rules = update_rules(api, namespace).await?;
    if rules.iter().any(|rule| rule["resourceNames"].is_array()) {
        let limit =
            if required.contains(&"create") { ", and without \"create\" only if their Leases exist" } else { "" };
        return Ok(vec![Finding::note(
            "rights",
            "the Role has resourceNames",
            format!("only those locks work{limit}"),
        )]);
    }
    let error = Error::new(ErrorKind::Denied, describe(&required.join(", ")));
    Ok(vec![Finding::refused("rights", error, "check that the namespace exists, and its Role and RoleBinding")])
}

/// Returns the verbs for which the user has no namespace-wide permission. A permission that is limited to certain
/// Leases does not count.
async fn missing_verbs(api: &ApiClient, namespace: &str) -> Result<Vec<Verb>> {
    let reviews = VERBS.map(|verb| {
        let access =
            json!({ "namespace": namespace, "group": "coordination.k8s.io", "resource": "leases", "verb": verb.name });
        review(api, "SelfSubjectAccessReview", json!({ "resourceAttributes": access }))
    });
    let statuses = try_join_all(reviews).await?;

    let mut missing = Vec::new();
    for (verb, status) in VERBS.into_iter().zip(statuses) {
        if status["allowed"] != true {
            missing.push(verb);
        }
    }
    Ok(missing)
}

/// Returns the user's rules that permit updating a Lease.
async fn update_rules(api: &ApiClient, namespace: &str) -> Result<Vec<Value>> {
    let status = review(api, "SelfSubjectRulesReview", json!({ "namespace": namespace })).await?;
    let Some(rules) = status["resourceRules"].as_array() else { return Ok(Vec::new()) };
    let permits_update = |rule: &&Value| covers(&rule["resources"], "leases") && covers(&rule["verbs"], "update");
    Ok(rules.iter().filter(permits_update).cloned().collect())
}

/// Returns whether a list in a rule has `item` or the wildcard.
fn covers(list: &Value, item: &str) -> bool {
    list.as_array().is_some_and(|entries| entries.iter().any(|entry| entry == item || entry == "*"))
}

/// Requests a review of the user's own permissions, and returns its `status`. Every authenticated user may do that.
async fn review(api: &ApiClient, kind: &str, spec: Value) -> Result<Value> {
    let path = format!("/apis/authorization.k8s.io/v1/{}s", kind.to_ascii_lowercase());
    let response = api.send(&Request::new(Method::POST, path, &json!({ "spec": spec }))).await?;
    Ok(response.into_object(kind)?["status"].take())
}
