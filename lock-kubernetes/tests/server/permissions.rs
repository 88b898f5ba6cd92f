use lock_core::{Backend, ErrorKind, Level, Watching};
use lock_lab::{acquires, refusal, soon};

use crate::common::documented_role;
use crate::support::{Namespace, SECOND, assert_fails, claim};

const VERBS: &str = "[get, create, update, list, watch, delete]";

pub(crate) async fn each_missing_verb_is_named() {
    let verbs = Vec::from_iter(VERBS.trim_matches(['[', ']']).split(", "));
    for verb in &verbs {
        let others = format!("{:?}", Vec::from_iter(verbs.iter().filter(|other| *other != verb)));
        let backend = Namespace::with_role(verb, &documented_role().replace(VERBS, &others)).await.backend();
        let problems = backend.preflight(SECOND).await.into_iter().filter(|finding| finding.level != Level::Good);
        let is_required = ["get", "create", "update"].contains(verb);
        let level = if is_required { Level::Refused } else { Level::Warning };
        let expected = format!("no permission to {verb} leases in the namespace \"{verb}\"");
        assert_eq!(Vec::from_iter(problems.map(|finding| (finding.level, finding.found))), [(level, expected)]);
        if level == Level::Refused {
            assert_fails(backend.try_acquire(&claim("a")).await, ErrorKind::Denied, &format!("cannot {verb}"));
        }
    }
}

pub(crate) async fn a_role_with_resource_names_suffices_for_those_locks() {
    let named = "{apiGroups: [coordination.k8s.io], resources: [leases], resourceNames: [a], \
                 verbs: [get, update, list, watch]}";
    let role = documented_role().replace(VERBS, &format!("[create]\n  - {named}"));
    let backend = Namespace::with_role("named", &role).await.backend();
    assert!(refusal(backend.quick_preflight(SECOND).await).is_none());
    let mut held = claim("a");
    acquires(&backend, &mut held).await;
    let ((), released) =
        soon(async { tokio::join!(backend.watch(&held, Watching::Grant), backend.release(&held)) }).await;
    released.unwrap();
    assert_fails(backend.try_acquire(&claim("b")).await, ErrorKind::Denied, "cannot get");
}
