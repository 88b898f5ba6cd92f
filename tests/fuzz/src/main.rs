//! Runs the fuzz target that `LOCK_FUZZ_TARGET` names. If `scripts/fuzz` built this program, libFuzzer supplies the
//! inputs. Otherwise the inputs are the files on the command line.
#![cfg_attr(fuzzing, no_main)]

fn check(input: &[u8]) {
    lock_fuzz::check(&std::env::var("LOCK_FUZZ_TARGET").unwrap_or_default(), input);
}

#[cfg(fuzzing)]
libfuzzer_sys::fuzz_target!(|input: &[u8]| check(input));

#[cfg(not(fuzzing))]
fn main() -> std::io::Result<()> {
    for file in std::env::args_os().skip(1) {
        check(&std::fs::read(file)?);
    }
    Ok(())
}
