//! The tokens that a resource has seen, the rule that admits a holder, and their text form.
use std::collections::BTreeMap;
use std::fmt;

use lock_core::FencingToken;

use crate::error::Result;
use crate::holder::Holder;

/// The length of [`FencingToken::to_padded`].
pub(crate) const DIGITS: usize = 20;

/// As text, it is `TOKEN[ WRITTEN][ SLOT:TOKEN]...`, with zero-padded tokens and 0 for none. `WRITTEN` is omitted if it
/// equals `TOKEN`, so the record of an exclusive lock is just its token.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Record {
    /// The highest token of any reader or writer.
    pub(crate) token: Option<FencingToken>,
    /// The highest token of any writer.
    pub(crate) written: Option<FencingToken>,
    /// The highest token of each slot of a semaphore.
    pub(crate) slots: BTreeMap<usize, FencingToken>,
}

impl Record {
    pub(crate) fn check(&self, holder: Holder) -> Result<()> {
        holder.check_against(match holder.slot {
            Some(slot) => self.slots.get(&slot).copied(),
            None if holder.is_reader => self.written,
            None => self.token,
        })
    }

    /// Returns the record after `holder` has entered, unless it is stale.
    pub(crate) fn admit(&self, holder: Holder) -> Result<Self> {
        self.check(holder)?;
        let mut record = self.clone();
        match holder.slot {
            Some(slot) => _ = record.slots.insert(slot, holder.token),
            None if holder.is_reader => record.token = record.token.max(Some(holder.token)),
            None => (record.token, record.written) = (Some(holder.token), Some(holder.token)),
        }
        Ok(record)
    }

    pub(crate) fn parse(text: &[u8]) -> Option<Self> {
        let mut words = str::from_utf8(text).ok()?.split(' ').peekable();
        let token = parse_padded(words.next()?)?;
        let written = words.next_if(|word| !word.contains(':')).map_or(Some(token), parse_padded)?;
        let slots = words.map(|word| {
            let (slot, token) = word.split_once(':')?;
            Some((slot.parse().ok()?, parse_padded(token)??))
        });
        Some(Self { token, written, slots: slots.collect::<Option<_>>()? })
    }
}

impl fmt::Display for Record {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&padded(self.token))?;
        if self.written != self.token {
            write!(f, " {}", padded(self.written))?;
        }
        self.slots.iter().try_for_each(|(slot, token)| write!(f, " {slot}:{}", token.to_padded()))
    }
}

pub(crate) fn padded(token: Option<FencingToken>) -> String {
    token.map_or_else(|| "0".repeat(DIGITS), FencingToken::to_padded)
}

/// Returns `Some(None)` for 0, and `None` for a number that is too large.
pub(crate) fn token_or_zero(number: u64) -> Option<Option<FencingToken>> {
    if number == 0 { Some(None) } else { FencingToken::new(number).ok().map(Some) }
}

fn parse_padded(word: &str) -> Option<Option<FencingToken>> {
    let is_padded = word.len() == DIGITS && word.bytes().all(|byte| byte.is_ascii_digit());
    token_or_zero(word.parse().ok().filter(|_| is_padded)?)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_form_of_a_record_is_parsed_and_printed_unchanged() {
        for text in [
            "00000000000000000000",
            "00009007199254740991",
            "00000000000000000010 00000000000000000000",
            "00000000000000000010 00000000000000000009",
            "00000000000000000000 0:00000000000000000007 255:00000000000000000003",
            "00000000000000000010 00000000000000000009 2:00000000000000000007",
        ] {
            assert_eq!(Record::parse(text.as_bytes()).unwrap().to_string(), text);
        }
    }

    #[test]
    fn other_text_is_no_record() {
        for text in [
            "",
            "7",
            "+0000000000000000007",
            "00009007199254740992",
            "00000000000000000007 ",
            "00000000000000000007 apples",
            "00000000000000000007 1:00000000000000000000",
            "00000000000000000007 00000000000000000006 00000000000000000005",
        ] {
            assert_eq!(Record::parse(text.as_bytes()), None, "{text}");
        }
    }
}
