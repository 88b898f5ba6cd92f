use lock_core::Lease;

/// Returns the name of the file or object of a lease's lock.
///
/// Distinct locks get distinct names, also on a file system that ignores case. A name has no dot and no slash, so it
/// can neither leave its directory nor be that of another lock's token file. The escape character is not `%`,
/// which `object_store` would encode again when an application names the object.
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
