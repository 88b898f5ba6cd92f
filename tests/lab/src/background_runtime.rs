use std::sync::LazyLock;

use tokio::runtime::Runtime;

/// Returns the runtime for proxies that are created outside an async context.
pub(crate) fn runtime() -> &'static Runtime {
    static RUNTIME: LazyLock<Runtime> = LazyLock::new(|| Runtime::new().expect("failed to build a tokio runtime"));

    &RUNTIME
}
