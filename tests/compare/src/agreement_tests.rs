//! Tests that the published results, their picture and the table of `lockctl backends` agree.
use lock_config::unstable::{FAULTS, overview};

use crate::deployments::label;
use crate::grades::{Grade, OVERVIEW_FAULTS};
use crate::hazard::{Assumptions, Hazard};
use crate::report::Report;
use crate::summary_rows::declared_setup;
use crate::{DEFAULT_TTL, DEPLOYMENTS, client, schemes};

#[test]
fn no_setup_is_called_safe_from_a_fault_that_produced_two_holders() {
    assert_eq!(OVERVIEW_FAULTS.map(|faults| faults.name), FAULTS);
    let report = Report::published();
    for deployment in DEPLOYMENTS {
        let Some(setup) = declared_setup(deployment.name) else { continue };
        for (faults, is_safe) in OVERVIEW_FAULTS.into_iter().zip(setup.is_safe) {
            assert_eq!(report.two_holders(deployment.name, faults).filter(|_| is_safe), None);
        }
    }
}

#[test]
fn a_row_of_the_picture_survived_exactly_the_faults_that_are_called_safe() {
    let report = Report::published();
    for row in report.summary().into_iter().filter(|row| row.is_featured) {
        let setup = declared_setup(row.deployment).unwrap();
        for (faults, is_safe) in OVERVIEW_FAULTS.into_iter().zip(setup.is_safe) {
            let has_survived = report.assess(row.deployment, faults).grade == Grade::Survived;
            assert_eq!(has_survived, is_safe, "{} on {}", faults.name, row.deployment);
        }
    }
}

#[test]
fn the_picture_recommends_the_same_setups_as_lockctl() {
    let report = Report::published();
    let starred = report.summary().into_iter().filter(|row| row.is_featured && row.is_recommended);
    let in_picture = Vec::from_iter(starred.map(|row| declared_setup(row.deployment).unwrap().url));
    let recommended = overview(&schemes()).into_iter().filter(|setup| setup.is_recommended());
    assert_eq!(in_picture, Vec::from_iter(recommended.map(|setup| setup.url)));
}

#[test]
fn the_capabilities_explain_every_published_violation() {
    let report = Report::published();
    for deployment in DEPLOYMENTS {
        let url = label(deployment.name).unwrap().url.to_owned() + &deployment.url_suffix(DEFAULT_TTL);
        let assumptions = Assumptions::of(&url, client(&url).unwrap().capabilities());
        for cell in report.cells.iter().filter(|cell| cell.backend == deployment.name) {
            let hazards = Hazard::of_scenario(&cell.scenario, false);
            for broken in &cell.broken {
                assert!(!assumptions.is_bug(broken.rule, &hazards), "{}: {}", cell.name(), broken.rule);
            }
        }
    }
}
