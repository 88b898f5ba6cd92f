//! Reads the settings that OpenSSL appends to a certificate in a `TRUSTED CERTIFICATE` section.
//!
//! They are a sequence of optional fields. Two of them list purposes: an untagged sequence has the trusted ones, and
//! the field with the tag 0 has the rejected ones.
use x509_cert::der::asn1::SequenceRef;
use x509_cert::der::oid::ObjectIdentifier;
use x509_cert::der::oid::db::rfc5280::{ANY_EXTENDED_KEY_USAGE, ID_KP_SERVER_AUTH};
use x509_cert::der::{AnyRef, Decode, Reader, Result, SliceReader, Tag, TagNumber, Tagged};

/// Returns the certificate at the start of `section`, and whether its settings allow server authentication.
pub(super) fn split(section: &[u8]) -> Result<(&[u8], bool)> {
    let certificate = SliceReader::new(section)?.tlv_bytes()?;
    let settings = &section[certificate.len()..];
    Ok((certificate, settings.is_empty() || allows_servers(settings)?))
}

fn allows_servers(settings: &[u8]) -> Result<bool> {
    let mut fields = SliceReader::new(<&SequenceRef>::from_der(settings)?.as_bytes())?;
    while !fields.is_finished() {
        let field = AnyRef::decode(&mut fields)?;
        match field.tag() {
            Tag::Sequence if !covers_servers(field.value())? => return Ok(false),
            Tag::ContextSpecific { number: TagNumber(0), .. } if covers_servers(field.value())? => return Ok(false),
            _ => {}
        }
    }
    Ok(true)
}

fn covers_servers(purposes: &[u8]) -> Result<bool> {
    let mut purposes = SliceReader::new(purposes)?;
    while !purposes.is_finished() {
        if [ID_KP_SERVER_AUTH, ANY_EXTENDED_KEY_USAGE].contains(&ObjectIdentifier::decode(&mut purposes)?) {
            return Ok(true);
        }
    }
    Ok(false)
}
