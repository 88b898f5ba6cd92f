use std::ffi::OsString;
use std::process::ExitCode;
use std::sync::Arc;

use lock_config::Schemes;
use lock_conformance::{Service as Tested, Suite};
use lock_core::Backend;
use tokio::runtime::Runtime;

use crate::args::ConformanceArgs;
use crate::exit::Failure;
use crate::service::{CLOSE_WITHIN, Service};

/// Runs the conformance suite on the operator's own service, in names that nobody else uses.
///
/// What only the service's own tools can do, such as a restart, is not done to it: those cases are skipped.
pub(crate) fn conformance(args: &ConformanceArgs, schemes: &Schemes, runtime: &Runtime) -> Result<ExitCode, Failure> {
    let service = Service::find(&args.service)?;
    // Otherwise every case would fail in its own way, where one line would do.
    let locks = runtime.block_on(service.connect(schemes))?;
    runtime.block_on(locks.close(CLOSE_WITHIN));
    let mut arguments = vec![OsString::from("lockctl conformance")];
    arguments.extend(args.filter.as_ref().map(OsString::from));
    arguments.extend(args.suite.map(|version| format!("--suite={version}").into()));
    arguments.extend(args.strict.then(|| "--strict".into()));
    for (option, file) in [("--report", &args.report), ("--junit", &args.junit)] {
        arguments.extend(file.iter().flat_map(|file| [option.into(), file.into()]));
    }
    arguments.extend(args.more.iter().cloned());
    Ok(suite(&service.address()?, &service.to_json(), schemes).run_with(arguments))
}

/// The work of a process that a case has started.
pub(crate) fn serve(schemes: &Schemes) -> ExitCode {
    suite("", "", schemes).run()
}

/// The suite for the service with this configuration in JSON.
fn suite(name: &str, told: &str, schemes: &Schemes) -> Suite {
    let schemes = schemes.clone();
    let connect = move |told: &str| -> Arc<dyn Backend> {
        let backend = Service::from_json(told).and_then(|service| service.backend(&schemes));
        backend.unwrap_or_else(|failure| panic!("cannot recreate the backend: {}", failure.message))
    };
    let (open, here) = (connect.clone(), told.to_owned());
    let service = Tested::new(move || open(&here)).with_address(told);
    Suite::new(name, service).with_service_in_use().with_processes(connect)
}
