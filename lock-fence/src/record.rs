//! The tokens that a resource has seen, the text form of those tokens, and the rule that admits a holder.
use std::collections::BTreeMap;
use std::fmt;

use lock_core::FencingToken;

use crate::error::Result;
use crate::holder::Holder;

/// The length of [`FencingToken::to_padded`].
pub(crate) const DIGITS: usize = 20;

/// The highest tokens that a resource has seen.
///
/// The text form is `TOKEN[ WRITTEN][ SLOT:TOKEN]...`. Tokens are zero-padded, and 0 stands for no token. `WRITTEN` is
/// omitted if it equals `TOKEN`, so the record of an exclusive lock is just its token.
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
        let highest_conflicting = match holder.slot {
            Some(slot) => self.slots.get(&slot).copied(),
            None if holder.is_reader => self.written,
            None => self.token,
        };
        holder.check_against(highest_conflicting)
    }

    /// Returns the record as it is after `holder` has entered. Fails if the holder is stale.
    pub(crate) fn admit(&self, holder: Holder) -> Result<Self> {
        self.check(holder)?;
        let mut record = self.clone();
        match holder.slot {
            Some(slot) => {
                record.slots.insert(slot, holder.token);
            }
            None if holder.is_reader => record.token = record.token.max(Some(holder.token)),
            None => {
                record.token = Some(holder.token);
                record.written = Some(holder.token);
            }
        }
        Ok(record)
    }

    pub(crate) fn parse(text: &[u8]) -> Option<Self> {
        let mut words = str::from_utf8(text).ok()?.split(' ').peekable();
        let token = parse_padded(words.next()?).ok()?;
        let written = match words.next_if(|word| !word.contains(':')) {
            Some(word) => parse_padded(word).ok()?,
            None => token,
        };
        let mut slots = BTreeMap::new();
        for word in words {
            let (slot, slot_token) = word.split_once(':')?;
            let Ok(Some(slot_token)) = parse_padded(slot_token) else { return None };
            slots.insert(slot.parse().ok()?, slot_token);
        }
        Some(Self { token, written, slots })
    }
}

impl fmt::Display for Record {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&padded(self.token))?;
        if self.written != self.token {
            write!(f, " {}", padded(self.written))?;
        }
        for (slot, token) in &self.slots {
            write!(f, " {slot}:{}", token.to_padded())?;
        }
        Ok(())
    }
}

pub(crate) fn padded(token: Option<FencingToken>) -> String {
    token.map_or_else(|| "0".repeat(DIGITS), FencingToken::to_padded)
}

/// A stored value is neither a fencing token nor 0.
pub(crate) struct InvalidToken;

/// Converts a stored number, in which 0 stands for no token.
pub(crate) fn token_or_zero(number: u64) -> Result<Option<FencingToken>, InvalidToken> {
    if number == 0 {
        return Ok(None);
    }
    FencingToken::new(number).map(Some).map_err(|_| InvalidToken)
}

fn parse_padded(word: &str) -> Result<Option<FencingToken>, InvalidToken> {
    if word.len() != DIGITS || !word.bytes().all(|byte| byte.is_ascii_digit()) {
        return Err(InvalidToken);
    }
    let number = word.parse().map_err(|_| InvalidToken)?;
    token_or_zero(number)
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
