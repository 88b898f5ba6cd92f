use lock_core::Lease;

/// Returns the name of the file or object that belongs to the lease's lock.
///
/// Distinct locks get distinct names, even on a file system that ignores case. A name has no dot and no slash, so it
/// cannot point outside its directory, or collide with another lock's token file. The escape character is `=` rather
/// than `%`, because `object_store` would encode a `%` again when an application names the object.
pub(crate) fn file_name(lease: &Lease) -> String {
    let mut name = String::new();
    for byte in lease.name().as_str().bytes() {
        match byte {
            b'a'..=b'z' | b'0'..=b'9' | b'-' | b'_' => name.push(byte.into()),
            _ => name.push_str(&format!("={byte:02X}")),
        }
    }
    name
}
