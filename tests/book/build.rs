//! Copies the pages for the doc tests, with `"file:"` redirected away from the user's real lock directory.
use std::error::Error;
use std::path::PathBuf;
use std::{env, fs};

use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, percent_encode};

const ESCAPED: &AsciiSet = &NON_ALPHANUMERIC.remove(b'/');

fn main() -> Result<(), Box<dyn Error>> {
    println!("cargo:rerun-if-changed=../../docs");
    let out = PathBuf::from(env::var("OUT_DIR")?);
    let url = format!("file:{}/locks", percent_encode(out.as_os_str().as_encoded_bytes(), ESCAPED));
    // A new directory for each run, so that no run depends on the records of an earlier one.
    let expression = format!(r#"&format!("{url}-{{}}", fastrand::u64(..))"#);
    fs::create_dir_all(out.join("docs"))?;
    // `cargo package` builds this crate without the pages. If they are missing otherwise, the doc tests fail.
    for page in fs::read_dir("../../docs").into_iter().flatten() {
        let page = page?;
        if page.path().extension().is_some_and(|extension| extension == "md") {
            let text = fs::read_to_string(page.path())?.replace(r#""file:""#, &expression);
            fs::write(out.join("docs").join(page.file_name()), text)?;
        }
    }
    Ok(())
}
