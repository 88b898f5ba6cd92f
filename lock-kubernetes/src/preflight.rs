//! Checks the namespace and the permissions, without storing anything.
use futures_util::future::try_join_all;
use hyper::{Method, StatusCode};
use lock_core::{Error, ErrorKind, Finding, Result, report_progress};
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

pub(crate) async fn check(api: &ApiClient, namespace: &Namespace) -> Result<Vec<Finding>> {
    let creation = namespace.try_creation(api).await?;
    report_progress();
    let mut findings = api.findings();
    if creation.lacks("namespaces") || creation.is_terminating() {
        findings.push(Finding::refused("namespace", creation.error(), "check the namespace in the URL"));
    } else if creation.status == StatusCode::NOT_FOUND {
        return Err(creation.error());
    } else {
        findings.extend(permissions(api, &namespace.name).await?);
    }
    Ok(findings)
}

async fn permissions(api: &ApiClient, namespace: &str) -> Result<Vec<Finding>> {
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
    } else if may_update_named_leases(api, namespace).await? {
        let limit =
            if required.contains(&"create") { ", and without \"create\" only if their Leases exist" } else { "" };
        Ok(vec![Finding::note("rights", "the Role has resourceNames", format!("only those locks work{limit}"))])
    } else {
        let error = Error::new(ErrorKind::Denied, describe(&required.join(", ")));
        Ok(vec![Finding::refused("rights", error, "check that the namespace exists, and its Role and RoleBinding")])
    }
}

async fn may_update_named_leases(api: &ApiClient, namespace: &str) -> Result<bool> {
    let status = review(api, "SelfSubjectRulesReview", json!({ "namespace": namespace })).await?;
    let covers =
        |list: &Value, item: &str| list.as_array().into_iter().flatten().any(|each| each == item || each == "*");
    Ok(status["resourceRules"].as_array().into_iter().flatten().any(|rule| {
        rule["resourceNames"].is_array() && covers(&rule["resources"], "leases") && covers(&rule["verbs"], "update")
    }))
}

/// Every authenticated user may request a review of its own permissions.
async fn review(api: &ApiClient, kind: &str, spec: Value) -> Result<Value> {
    let path = format!("/apis/authorization.k8s.io/v1/{}s", kind.to_ascii_lowercase());
    let response = api.send(&Request::new(Method::POST, path, &json!({ "spec": spec }))).await?;
    report_progress();
    Ok(response.into_object(kind)?["status"].take())
}
