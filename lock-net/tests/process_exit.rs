//! aws-lc aborts the process if a thread draws its first random byte while another thread exits the process. So no
//! detached task may seed the generator ahead of a handshake.
#![cfg(test)]

use std::sync::atomic::{AtomicUsize, Ordering};

use lock_core::Tls;
use lock_net::TlsLoader;
use rustls::crypto::{CryptoProvider, GetRandomFailed, SecureRandom, aws_lc_rs};
use tokio::runtime::Builder;

#[derive(Debug)]
struct CountingRandom(AtomicUsize);

impl SecureRandom for CountingRandom {
    fn fill(&self, _: &mut [u8]) -> Result<(), GetRandomFailed> {
        self.0.fetch_add(1, Ordering::SeqCst);
        Err(GetRandomFailed)
    }
}

#[test]
fn loading_a_configuration_draws_no_random_byte() {
    static RANDOM: CountingRandom = CountingRandom(AtomicUsize::new(0));
    CryptoProvider { secure_random: &RANDOM, ..aws_lc_rs::default_provider() }.install_default().unwrap();
    let runtime = Builder::new_current_thread().enable_all().build().unwrap();

    let tls = Tls::new().without_verification();
    let client = runtime.block_on(TlsLoader::default().load(Some(&tls), "db.test")).unwrap();
    // Dropping the runtime waits for its blocking tasks.
    drop(runtime);

    assert!(client.is_some());
    assert_eq!(RANDOM.0.load(Ordering::SeqCst), 0);
}
