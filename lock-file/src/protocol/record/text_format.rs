//! The stored form of a record: one `key value` pair per line, and a final checksum.
//!
//! A record is complete before it is linked. Afterwards, only two digits change: `held` from 1 to 0, and `lasts` from 0
//! to 1. The checksum omits both.
//!
//! So a record can be torn (incomplete) only after a machine crash, and only if it was not synced. A record skips its
//! sync when its token is already reserved.

use std::fmt;
use std::str::FromStr;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use lock_core::{About, BootTime, LockName};
use percent_encoding::{AsciiSet, CONTROLS, percent_decode_str, utf8_percent_encode};
use sha2::{Digest, Sha256};

use super::fields::{Record, StoredGrant};
use crate::liveness::clock_id::ClockId;
use crate::protocol::generation::Generation;

/// The first line, with the version of the format.
pub(super) const HEADER: &str = "lock-file 1";

/// The offset of the value of `held`.
pub(crate) const HELD_OFFSET: usize = HEADER.len() + "\nheld ".len();

/// The value of `held` in a released record.
pub(crate) const FREE: &[u8] = b"0";

/// The offset of the value of `lasts`, which stores [`Record::is_confirmed`].
pub(crate) const CONFIRMED_OFFSET: usize = HELD_OFFSET + FREE.len() + "\nlasts ".len();

/// The value of `lasts` in a confirmed record.
pub(crate) const CONFIRMED: &[u8] = b"1";

/// An upper bound for a record's size. Escaping can triple the lock name, the label and the host name.
pub(crate) const MAX_RECORD_BYTES: usize = 16 * 1024;

/// The limit for a label or a host name. Both are only informational, so longer ones are truncated.
pub(super) const MAX_TEXT_BYTES: usize = 1024;

/// The characters that are escaped: those that would end a line, and the escape character.
const ESCAPED: &AsciiSet = &CONTROLS.add(b'%');

impl Record {
    pub(crate) fn to_text(&self) -> String {
        let mut writer = LineWriter { text: String::with_capacity(512) };
        let grant = self.grant.as_ref();
        writer.text.push_str(HEADER);
        writer.text.push('\n');
        writer.line("held", if grant.is_some_and(|grant| grant.held) { "1" } else { "0" });
        writer.line("lasts", if self.is_confirmed { "1" } else { "0" });
        writer.line("reserved", &self.reserved.as_u64().to_string());
        writer.line("name", &escaped(self.name.as_str()));
        writer.line("generation", &self.generation.as_u64().to_string());
        writer.line("next", &self.next.as_u64().to_string());
        writer.line("host", &escaped(&self.clock_id.host));
        writer.line("boot", &escaped(&self.clock_id.boot));
        writer.line("time-namespace", &self.clock_id.time_namespace.to_string());
        if let Some(grant) = grant {
            let since = grant.about.since.duration_since(UNIX_EPOCH).unwrap_or_default();
            writer.line("owner", &grant.owner.to_string());
            writer.line("ttl-ns", &nanoseconds(grant.ttl).to_string());
            writer.line("deadline-ns", &nanoseconds(grant.deadline.since_boot()).to_string());
            if let Some(life) = &grant.life {
                writer.line("life", &life.to_string());
            }
            writer.line("pid", &grant.about.pid.to_string());
            writer.line("since-unix-ns", &nanoseconds(since).to_string());
            writer.line("host-name", &escaped(truncate(&grant.about.host)));
            if let Some(label) = &grant.about.label {
                writer.line("label", &escaped(truncate(label)));
            }
        }
        let check = checksum(&writer.text);
        writer.line("check", &check);
        writer.text
    }

    /// Parses the result of [`to_text`](Self::to_text).
    pub(crate) fn parse(bytes: &[u8]) -> Result<Self, Damage> {
        // Check the version first. A newer format may have another encoding or checksum, so the checks below could
        // mistake its record for a torn one. After a reboot, a torn record can be treated as free.
        if has_unknown_version(bytes) {
            return Err(Damage::NewerFormat);
        }
        let text = str::from_utf8(bytes).map_err(|_| Damage::Torn("it is not valid UTF-8"))?;
        let (body, check) = text.rsplit_once("check ").ok_or(Damage::Torn("it has no checksum"))?;
        if check.strip_suffix('\n') != Some(&checksum(body)) {
            return Err(Damage::Torn("its checksum does not match"));
        }
        let mut lines = LineParser { rest: body };
        if lines.next_line() != Some(HEADER) {
            return Err(Damage::Foreign("its first line has no format version"));
        }
        lines
            .record()
            .ok_or(Damage::Foreign("it has a valid checksum but a malformed line, so another program wrote it"))
    }
}

/// Why a file cannot be read as a record.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Damage {
    /// The file is incomplete, as after a crash of the machine.
    Torn(&'static str),
    /// Another program wrote the file.
    Foreign(&'static str),
    /// The format version is unknown. The record may be intact and held.
    NewerFormat,
}

/// Prints the text that follows "record N" in a message.
impl fmt::Display for Damage {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Torn(reason) | Self::Foreign(reason) => write!(f, "is damaged: {reason}"),
            Self::NewerFormat => f.write_str("was written by a newer release (unknown format version)"),
        }
    }
}

/// Returns whether the first line is `lock-file <version>` with a version other than ours.
fn has_unknown_version(bytes: &[u8]) -> bool {
    let line = bytes.split(|byte| *byte == b'\n').next().unwrap_or_default();
    let version = line.strip_prefix(b"lock-file ").unwrap_or_default();
    line != HEADER.as_bytes() && !version.is_empty() && version.iter().all(u8::is_ascii_graphic)
}

struct LineWriter {
    text: String,
}

impl LineWriter {
    fn line(&mut self, key: &str, value: &str) {
        for part in [key, " ", value, "\n"] {
            self.text.push_str(part);
        }
    }
}

/// Parses the lines of a record, which have a fixed order.
struct LineParser<'a> {
    rest: &'a str,
}

impl<'a> LineParser<'a> {
    fn next_line(&mut self) -> Option<&'a str> {
        let (line, rest) = self.rest.split_once('\n')?;
        self.rest = rest;
        Some(line)
    }

    fn value(&mut self, key: &str) -> Option<&'a str> {
        self.next_line()?.strip_prefix(key)?.strip_prefix(' ')
    }

    fn parsed<T: FromStr>(&mut self, key: &str) -> Option<T> {
        self.value(key)?.parse().ok()
    }

    fn flag(&mut self, key: &str) -> Option<bool> {
        match self.value(key)? {
            "0" => Some(false),
            "1" => Some(true),
            _ => None,
        }
    }

    fn text(&mut self, key: &str) -> Option<String> {
        percent_decode_str(self.value(key)?).decode_utf8().ok().map(Into::into)
    }

    fn record(mut self) -> Option<Record> {
        let held = self.flag("held")?;

        // Earlier releases synced every record, so they reserved no tokens and wrote neither `lasts` nor `reserved`.
        let has_reservation = !self.rest.starts_with("name ");
        let mut is_confirmed = false;
        let mut reserved = None;
        if has_reservation {
            is_confirmed = self.flag("lasts")?;
            reserved = Some(Generation(self.parsed("reserved")?));
        }

        let name = LockName::new(self.text("name")?).ok()?;
        let generation = Generation(self.parsed("generation")?);
        let next = Generation(self.parsed("next")?);
        let clock_id = ClockId {
            host: self.text("host")?,
            boot: self.text("boot")?,
            time_namespace: self.parsed("time-namespace")?,
        };
        let grant = if self.rest.is_empty() { None } else { Some(self.grant(held)?) };

        let lacks_grant = held && grant.is_none();
        if lacks_grant || next <= generation || !self.rest.is_empty() {
            return None;
        }
        Some(Record { name, generation, next, reserved: reserved.unwrap_or(generation), is_confirmed, clock_id, grant })
    }

    fn grant(&mut self, held: bool) -> Option<StoredGrant> {
        Some(StoredGrant {
            owner: self.parsed("owner")?,
            held,
            ttl: Duration::from_nanos(self.parsed("ttl-ns")?),
            deadline: BootTime::from_boot(Duration::from_nanos(self.parsed("deadline-ns")?)),
            life: if self.rest.starts_with("life ") { Some(self.parsed("life")?) } else { None },
            about: self.about()?,
        })
    }

    fn about(&mut self) -> Option<About> {
        let mut about = About::this_process();
        about.pid = self.parsed("pid")?;
        about.since = SystemTime::UNIX_EPOCH.checked_add(Duration::from_nanos(self.parsed("since-unix-ns")?))?;
        about.host = self.text("host-name")?.into();
        about.label = if self.rest.is_empty() { None } else { Some(self.text("label")?) };
        Some(about)
    }
}

/// Returns a hash that detects a torn or edited file. It is not a security measure.
pub(super) fn checksum(body: &str) -> String {
    const CHECKSUM_BYTES: usize = 8;

    // Skip the values of `held` and `lasts`, which change in place. Earlier releases wrote no `lasts`.
    const LASTS_KEY: &str = "\nlasts ";
    let before_held = body.get(..HELD_OFFSET).unwrap_or(body);
    let after_held = body.get(HELD_OFFSET + 1..).unwrap_or_default();

    let mut hash = Sha256::new();
    hash.update(before_held);
    if after_held.starts_with(LASTS_KEY)
        && let Some(after_lasts) = body.get(CONFIRMED_OFFSET + 1..)
    {
        hash.update(LASTS_KEY);
        hash.update(after_lasts);
    } else {
        hash.update(after_held);
    }
    hash.finalize().iter().take(CHECKSUM_BYTES).map(|byte| format!("{byte:02x}")).collect()
}

fn escaped(text: &str) -> String {
    utf8_percent_encode(text, ESCAPED).to_string()
}

pub(super) fn truncate(text: &str) -> &str {
    let mut end = text.len().min(MAX_TEXT_BYTES);
    while !text.is_char_boundary(end) {
        end -= 1;
    }
    &text[..end]
}

fn nanoseconds(duration: Duration) -> u64 {
    u64::try_from(duration.as_nanos()).unwrap_or(u64::MAX)
}
