use std::fmt;
use std::str::FromStr;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use lock_core::{About, BootTime, Claim, Holder, LockName, OwnerId};
use percent_encoding::{AsciiSet, CONTROLS, percent_decode_str, utf8_percent_encode};
use sha2::{Digest, Sha256};

use crate::liveness::clock_id::ClockId;
use crate::liveness::life_file::HolderLife;
use crate::protocol::generation::Generation;

/// One generation of a lock: who got it and until when, or that it is free.
///
/// It is text, one `key value` a line, that ends with a checksum. It is complete before it gets its name; only two digits change in
/// place, and the checksum does not cover them: the one after `held` from 1 to 0, and the one after `lasts` from 0 to 1. So only a
/// crash of the machine leaves half a record, and only of those that `lasts`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Record {
    pub(crate) name: LockName,
    pub(crate) generation: Generation,
    /// The only generation that may follow. Usually the next one, but a record may skip some for a higher token.
    pub(crate) next: Generation,
    /// The last token that may be given out before a name has to reach the disk again. After a reboot the next token is
    /// above it.
    pub(crate) reserved: Generation,
    /// Whether that is on disk. Then this record need not be there. In a reader's entry: whether it was granted.
    pub(crate) lasts: bool,
    pub(crate) clock_id: ClockId,
    /// The grant. A record without one is free from the start.
    pub(crate) grant: Option<Granted>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Granted {
    pub(crate) owner: OwnerId,
    /// Whether its owner still wants it.
    pub(crate) held: bool,
    pub(crate) ttl: Duration,
    /// Until when it was granted at first. Only the kernel knows how it was extended since.
    pub(crate) deadline: BootTime,
    /// Where the kernel knows of it. Records of earlier versions have none, and end at their deadlines.
    pub(crate) life: Option<HolderLife>,
    pub(crate) about: About,
}

/// The first line, with the version of the format.
const HEAD: &str = "lock-file 1";

/// Where the digit after `held` is.
pub(crate) const HELD_AT: usize = HEAD.len() + "\nheld ".len();

/// The digit that says that a record is free.
pub(crate) const FREE: &[u8] = b"0";

/// Where the digit after `lasts` is.
pub(crate) const LASTS_AT: usize = HELD_AT + FREE.len() + "\nlasts ".len();

/// The digit that says that what is reserved is on disk.
pub(crate) const LASTS: &[u8] = b"1";

/// More than any record has: up to three bytes for each byte of the name, the label and the host's name.
pub(crate) const LONGEST: usize = 16 * 1024;

/// The longest label and host's name in a record. They are for people, and longer ones are cut.
const LONGEST_TEXT: usize = 1024;

/// The characters that are escaped: those that would end a line, and the escape character.
const ESCAPED: &AsciiSet = &CONTROLS.add(b'%');

impl Record {
    /// The record that is to follow this one, still without a grant, and whether its name has to reach the disk before its token
    /// may be given out.
    pub(crate) fn successor(&self, clock_id: &ClockId) -> (Self, bool) {
        let is_of_this_boot = self.clock_id.boot == clock_id.boot;
        // Names that were given since the last one that reached the disk may be lost, and their tokens were given out.
        let generation = if is_of_this_boot { self.next } else { self.next.max(self.reserved.next()) };
        let lasts = is_of_this_boot && self.lasts && generation <= self.reserved;
        let mut successor = Self::free(&self.name, generation, generation.next(), clock_id);
        successor.lasts = lasts;
        successor.reserved = if lasts { self.reserved } else { generation.last_reserved() };
        (successor, !lasts)
    }

    /// A grant to `claim` that ends `claim.ttl` after `now`, unless it is extended or its `life` ends.
    pub(crate) fn granted(self, claim: &Claim, now: BootTime, life: HolderLife) -> Self {
        let grant = Granted {
            owner: claim.owner,
            held: true,
            ttl: claim.ttl,
            deadline: now + claim.ttl,
            life: Some(life),
            about: claim.about.clone(),
        };
        Self { grant: Some(grant), ..self }
    }

    /// A record without a grant, which `next` may follow at once.
    pub(crate) fn free(name: &LockName, generation: Generation, next: Generation, clock_id: &ClockId) -> Self {
        let (reserved, lasts) = (generation, false);
        Self { name: name.clone(), generation, next, reserved, lasts, clock_id: clock_id.clone(), grant: None }
    }

    /// A record without a grant, in place of one that was lost in a crash of the machine.
    pub(crate) fn lost(name: &LockName, generation: Generation, clock_id: &ClockId) -> Self {
        let mut lost = Self::free(name, generation, generation.next(), clock_id);
        // One at or below it was the first of its range, and has reached the disk.
        lost.reserved = generation.last_reserved();
        lost
    }

    pub(crate) fn is_granted_to(&self, owner: OwnerId) -> bool {
        self.grant.as_ref().is_some_and(|grant| grant.owner == owner)
    }

    pub(crate) fn to_text(&self) -> String {
        let mut text = Text(String::with_capacity(512));
        let grant = self.grant.as_ref();
        text.0.push_str(HEAD);
        text.0.push('\n');
        text.line("held", if grant.is_some_and(|grant| grant.held) { "1" } else { "0" });
        text.line("lasts", if self.lasts { "1" } else { "0" });
        text.line("reserved", &self.reserved.0.to_string());
        text.line("name", &escaped(self.name.as_str()));
        text.line("generation", &self.generation.0.to_string());
        text.line("next", &self.next.0.to_string());
        text.line("host", &escaped(&self.clock_id.host));
        text.line("boot", &escaped(&self.clock_id.boot));
        text.line("time-namespace", &self.clock_id.time_namespace.to_string());
        if let Some(grant) = grant {
            let since = grant.about.since.duration_since(UNIX_EPOCH).unwrap_or_default();
            text.line("owner", &grant.owner.to_string());
            text.line("ttl-ns", &nanoseconds(grant.ttl).to_string());
            text.line("deadline-ns", &nanoseconds(grant.deadline.since_boot()).to_string());
            if let Some(life) = &grant.life {
                text.line("life", &life.to_string());
            }
            text.line("pid", &grant.about.pid.to_string());
            text.line("since-unix-ns", &nanoseconds(since).to_string());
            text.line("host-name", &escaped(cut(&grant.about.host)));
            if let Some(label) = &grant.about.label {
                text.line("label", &escaped(cut(label)));
            }
        }
        let check = checksum(&text.0);
        text.line("check", &check);
        text.0
    }

    /// Reads a record, or says what is wrong with it.
    pub(crate) fn parse(bytes: &[u8]) -> Result<Self, Damage> {
        // Checked first: a newer format may have another encoding or checksum, and a record that is mistaken for a torn
        // one can be treated as free after a reboot.
        if has_unknown_version(bytes) {
            return Err(Damage::NewerFormat);
        }
        let text = str::from_utf8(bytes).map_err(|_| Damage::Torn("it is not valid UTF-8"))?;
        let (body, check) = text.rsplit_once("check ").ok_or(Damage::Torn("it has no checksum"))?;
        if check.strip_suffix('\n') != Some(&checksum(body)) {
            return Err(Damage::Torn("its checksum does not match"));
        }
        let mut lines = Lines(body);
        if lines.rest_of_line() != Some(HEAD) {
            return Err(Damage::Foreign("its first line has no format version"));
        }
        lines
            .record()
            .ok_or(Damage::Foreign("it has a valid checksum but a malformed line, so another program wrote it"))
    }

    /// The holder, as the record describes it for people.
    pub(crate) fn holder(&self, remaining: Option<Duration>) -> Option<Holder> {
        let grant = self.grant.as_ref()?;
        let mut holder = Holder::new(self.name.clone(), grant.owner.to_string()).with_about(&grant.about);
        holder.token = self.generation.token().ok();
        holder.remaining = remaining;
        Some(holder)
    }
}

/// Why a file is no record.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Damage {
    /// It is incomplete, as after a crash of the machine.
    Torn(&'static str),
    /// Somebody else has made it.
    Foreign(&'static str),
    /// Its format version is unknown. It may be intact and held.
    NewerFormat,
}

/// Completes a sentence that starts with the record.
impl fmt::Display for Damage {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Torn(why) | Self::Foreign(why) => write!(f, "is damaged: {why}"),
            Self::NewerFormat => f.write_str("was written by a newer release (unknown format version)"),
        }
    }
}

/// Returns whether the first line is `lock-file <version>` with a version other than ours.
fn has_unknown_version(bytes: &[u8]) -> bool {
    let line = bytes.split(|byte| *byte == b'\n').next().unwrap_or_default();
    let version = line.strip_prefix(b"lock-file ").unwrap_or_default();
    line != HEAD.as_bytes() && !version.is_empty() && version.iter().all(u8::is_ascii_graphic)
}

struct Text(String);

impl Text {
    fn line(&mut self, key: &str, value: &str) {
        for part in [key, " ", value, "\n"] {
            self.0.push_str(part);
        }
    }
}

/// The lines of a record, which have one order.
struct Lines<'a>(&'a str);

impl<'a> Lines<'a> {
    fn rest_of_line(&mut self) -> Option<&'a str> {
        let (line, rest) = self.0.split_once('\n')?;
        self.0 = rest;
        Some(line)
    }

    fn value(&mut self, key: &str) -> Option<&'a str> {
        self.rest_of_line()?.strip_prefix(key)?.strip_prefix(' ')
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
        // Earlier versions brought every name to disk.
        let is_earlier = self.0.starts_with("name ");
        let lasts = !is_earlier && self.flag("lasts")?;
        let reserved = if is_earlier { None } else { Some(Generation(self.parsed("reserved")?)) };
        let mut record = Record {
            lasts,
            reserved: Generation::FIRST,
            name: LockName::new(self.text("name")?).ok()?,
            generation: Generation(self.parsed("generation")?),
            next: Generation(self.parsed("next")?),
            clock_id: ClockId {
                host: self.text("host")?,
                boot: self.text("boot")?,
                time_namespace: self.parsed("time-namespace")?,
            },
            grant: None,
        };
        record.reserved = reserved.unwrap_or(record.generation);
        if self.0.is_empty() {
            return (!held && record.next > record.generation).then_some(record);
        }
        record.grant = Some(Granted {
            owner: self.parsed("owner")?,
            held,
            ttl: Duration::from_nanos(self.parsed("ttl-ns")?),
            deadline: BootTime::from_boot(Duration::from_nanos(self.parsed("deadline-ns")?)),
            life: if self.0.starts_with("life ") { Some(self.parsed("life")?) } else { None },
            about: self.about()?,
        });
        (self.0.is_empty() && record.next > record.generation).then_some(record)
    }

    fn about(&mut self) -> Option<About> {
        let mut about = About::this_process();
        about.pid = self.parsed("pid")?;
        about.since = SystemTime::UNIX_EPOCH.checked_add(Duration::from_nanos(self.parsed("since-unix-ns")?))?;
        about.host = self.text("host-name")?.into();
        about.label = if self.0.is_empty() { None } else { Some(self.text("label")?) };
        Some(about)
    }
}

/// A hash that is good enough to detect a torn or edited file. It protects no secret.
fn checksum(body: &str) -> String {
    let mut hash = Sha256::new();
    // The digits after `held` and `lasts` change in place.
    hash.update(body.get(..HELD_AT).unwrap_or(body));
    let rest = body.get(HELD_AT + 1..).unwrap_or_default();
    let covered = rest.starts_with("\nlasts ").then_some(LASTS_AT - HELD_AT - 1);
    let (before, after) = covered.and_then(|at| Some((rest.get(..at)?, rest.get(at + 1..)?))).unwrap_or((rest, ""));
    hash.update(before);
    hash.update(after);
    hash.finalize().iter().take(8).map(|byte| format!("{byte:02x}")).collect()
}

fn escaped(text: &str) -> String {
    utf8_percent_encode(text, ESCAPED).to_string()
}

fn cut(text: &str) -> &str {
    (0..=text.len().min(LONGEST_TEXT)).rev().find_map(|end| text.get(..end)).unwrap_or_default()
}

fn nanoseconds(duration: Duration) -> u64 {
    u64::try_from(duration.as_nanos()).unwrap_or(u64::MAX)
}

#[cfg(test)]
mod tests;
