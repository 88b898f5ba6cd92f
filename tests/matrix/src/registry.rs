use std::any::type_name_of_val;
use std::fmt::Debug;
use std::process::ExitCode;
use std::sync::Arc;

use futures_util::future::LocalBoxFuture;
use libtest_mimic::{Arguments, Completion, Trial};
use lock_lab::{Extra, Program, Test, trial};

use crate::backends::Kind;

/// The tests of a program with `harness = false`.
#[derive(Default)]
pub struct Tests {
    single: Vec<Trial>,
    generic: Vec<GenericTest>,
}

/// A test that runs on every backend, by default in `scripts/test --full matrix`.
pub struct GenericTest {
    name: &'static str,
    argument: String,
    run: Arc<dyn Fn(Kind) -> LocalBoxFuture<'static, ()> + Send + Sync>,
    /// Each backend, with the reason if it is an exception.
    kinds: Vec<(Kind, Option<&'static str>)>,
    in_ci: Vec<Kind>,
    group: Extra,
}

impl Tests {
    /// Adds tests that are not generic, and need `program`.
    pub fn add(&mut self, program: Option<Program>, tests: impl IntoIterator<Item = (&'static str, Test)>) {
        self.single.extend(tests.into_iter().map(|(name, test)| trial(program, name, test)));
    }

    /// Adds a test for every backend. It is named after the function, as in `dns::a_lost_query_is_repeated(etcd)`.
    pub fn on_each(&mut self, test: impl AsyncFn(Kind) + Copy + Send + Sync + 'static) -> &mut GenericTest {
        self.generic.push(GenericTest {
            name: type_name_of_val(&test),
            argument: String::new(),
            run: Arc::new(move |kind| Box::pin(async move { test(kind).await })),
            kinds: Kind::ALL.iter().map(|kind| (*kind, None)).collect(),
            in_ci: Vec::new(),
            group: Extra::MATRIX,
        });
        self.generic.last_mut().unwrap()
    }

    /// Adds a test for every backend that has servers.
    pub fn on_servers(&mut self, test: impl AsyncFn(Kind) + Copy + Send + Sync + 'static) -> &mut GenericTest {
        self.on_each(test).on_servers()
    }

    /// Adds a test with a second argument for every backend.
    pub fn on_each_with<A: Copy + Debug + Send + Sync + 'static>(
        &mut self,
        test: impl AsyncFn(Kind, A) + Copy + Send + Sync + 'static,
        argument: A,
    ) -> &mut GenericTest {
        let generic = self.on_each(async move |kind| test(kind, argument).await);
        generic.name = type_name_of_val(&test);
        generic.argument = format!(", {argument:?}");
        generic
    }

    /// Runs the tests that the command line selects.
    pub fn run(mut self) -> ExitCode {
        for test in &self.generic {
            self.single.extend(test.kinds.iter().map(|(kind, exception)| test.trial(*kind, *exception)));
        }
        libtest_mimic::run(&Arguments::from_args(), self.single).exit_code()
    }
}

impl GenericTest {
    /// Reports the test as ignored on these backends, with the reason.
    pub fn except(&mut self, kinds: &[Kind], reason: &'static str) -> &mut Self {
        for (_, exception) in self.kinds.iter_mut().filter(|(kind, _)| kinds.contains(kind)) {
            *exception = Some(reason);
        }
        self
    }

    /// Reports the test as ignored on the backends that have no servers.
    pub fn on_servers(&mut self) -> &mut Self {
        let local = Vec::from_iter(Kind::ALL.iter().copied().filter(|kind| kind.program().is_none()));
        self.except(&local, "it has no server")
    }

    /// Replaces the backends, for a test that is about a release, a stored format or a topology.
    pub fn only(&mut self, kinds: &[Kind]) -> &mut Self {
        self.kinds = kinds.iter().map(|kind| (*kind, None)).collect();
        self
    }

    /// Also runs it on Redis Cluster.
    pub fn and_cluster(&mut self) -> &mut Self {
        self.kinds.push((Kind::RedisCluster, None));
        self
    }

    /// Runs it in the second tier on these backends.
    pub fn in_ci(&mut self, kinds: &[Kind]) -> &mut Self {
        self.in_ci.extend(kinds);
        self
    }

    /// Selects the part of `scripts/test --full` that runs it on the other backends.
    pub fn in_group(&mut self, group: Extra) {
        self.group = group;
    }

    fn trial(&self, kind: Kind, exception: Option<&'static str>) -> Trial {
        let (_crate, path) = self.name.split_once("::").unwrap();
        let mut name = format!("{path}({}{})", kind.scheme(), self.argument);
        if !self.in_ci.contains(&kind) {
            name = self.group.tag(&name);
        }
        if let Some(reason) = exception {
            return Trial::ignorable_test(name, move || Ok(Completion::ignored_with(reason)));
        }
        let run = Arc::clone(&self.run);
        trial(kind.program(), &name, move || run(kind))
    }
}

/// Like [`lock_lab::tests`], for calls with arguments. Each test is named after the text of its call.
#[macro_export]
macro_rules! calls {
    ($($call:expr),+ $(,)?) => {
        [$((
            &*stringify!($call).replace('\n', " ").replace(" :: ", "::").replace(" (", "(").leak(),
            (|| Box::pin($call)) as lock_lab::Test,
        )),+]
    };
}
