//! Converts the YAML of a kubeconfig to JSON.
//!
//! kubectl writes a string without quotes if its own parser reads that as a string. A deserializer with other rules
//! takes some of those for numbers or booleans, or refuses the whole file for a value that no client uses. So this
//! module gives each scalar its type, and no scalar is an error.
use std::collections::HashMap;

use base64::prelude::{BASE64_STANDARD, Engine};
use serde_json::{Map, Value};
use serde_saphyr::granit_parser::{ErrorKind, Event, Parser, ScalarStyle, ScanError, StrInput, Tag};

/// A context with its cluster and its user has up to 50 nodes. A node can take 350 bytes of memory.
const MAX_NODES: usize = 500_000;
const MAX_TEXT_MIB: usize = 64;
const MAX_DEPTH: usize = 100;

/// What is wrong with a file. The text follows the file's name in a sentence, and never quotes the file.
pub(super) struct Fault(pub(super) String);

impl Fault {
    fn too_deep() -> Self {
        Self(format!("is nested too deeply: the limit is {MAX_DEPTH} levels"))
    }
}

impl From<ScanError> for Fault {
    fn from(error: ScanError) -> Self {
        match error.kind() {
            ErrorKind::RecursionLimitExceeded => Self::too_deep(),
            _ => Self(format!("has invalid YAML in line {}", error.marker().line())),
        }
    }
}

/// The size of all files so far. It includes the copies that anchors, aliases and merge keys cause.
#[derive(Default)]
pub(super) struct Size {
    nodes: usize,
    bytes: usize,
}

impl Size {
    fn add(&mut self, nodes: usize, bytes: usize) -> Result<(), Fault> {
        self.nodes += nodes;
        self.bytes += bytes;
        if self.nodes > MAX_NODES || self.bytes > MAX_TEXT_MIB * 1024 * 1024 {
            return Err(Fault(format!(
                "is too large: the limit is {MAX_NODES} YAML nodes and {MAX_TEXT_MIB} MiB for all files together, with \
                 their aliases expanded"
            )));
        }
        Ok(())
    }

    fn add_copy(&mut self, value: &Value, depth: usize) -> Result<(), Fault> {
        if depth > MAX_DEPTH {
            return Err(Fault::too_deep());
        }
        match value {
            Value::Array(items) => {
                for item in items {
                    self.add_copy(item, depth + 1)?;
                }
            }
            Value::Object(fields) => {
                for (key, field) in fields {
                    self.add(1, key.len())?;
                    self.add_copy(field, depth + 1)?;
                }
            }
            _ => {}
        }
        self.add(1, value.as_str().map_or(0, str::len))
    }
}

/// Returns the first document that is not empty. Like kubectl, this does not read the rest.
pub(super) fn parse(text: &str, size: &mut Size) -> Result<Value, Fault> {
    size.add(0, text.len())?;
    let mut reader = Reader { parser: Parser::new_from_str(text), anchors: HashMap::new(), size };
    while let Some(event) = reader.parser.next() {
        if matches!(event?.0, Event::DocumentStart { .. })
            && let Some(document) = reader.node(0)?
            && !document.is_null()
        {
            return Ok(document);
        }
    }
    Ok(Value::Null)
}

struct Reader<'a> {
    parser: Parser<'a, StrInput<'a>>,
    anchors: HashMap<usize, Value>,
    size: &'a mut Size,
}

impl Reader<'_> {
    /// Reads a node, or returns `None` at the end of a sequence or a mapping.
    fn node(&mut self, depth: usize) -> Result<Option<Value>, Fault> {
        if depth > MAX_DEPTH {
            return Err(Fault::too_deep());
        }
        let event = self.parser.find(|event| !matches!(event, Ok((event, _)) if is_metadata(event)));
        let Some((event, span)) = event.transpose()? else { return Ok(None) };
        let value = match &event {
            Event::Scalar { value, style, tag, .. } => scalar(value, *style, tag.as_deref()),
            Event::SequenceStart { .. } => self.sequence(depth + 1)?,
            Event::MappingStart { .. } => self.mapping(depth + 1)?,
            Event::Alias { anchor_id, .. } => {
                let is_cycle = || Fault(format!("has an alias that contains itself in line {}", span.start.line()));
                let anchored = self.anchors.get(anchor_id).ok_or_else(is_cycle)?;
                self.size.add_copy(anchored, depth)?;
                return Ok(Some(anchored.clone()));
            }
            _ => return Ok(None),
        };
        self.size.add(1, 0)?;
        if let Some(id) = event.anchor_id() {
            self.size.add_copy(&value, depth)?;
            self.anchors.insert(id, value.clone());
        }
        Ok(Some(value))
    }

    fn sequence(&mut self, depth: usize) -> Result<Value, Fault> {
        let mut items = Vec::new();
        while let Some(item) = self.node(depth)? {
            items.push(item);
        }
        Ok(Value::Array(items))
    }

    /// Reads a mapping. As in kubectl, the last of several equal keys wins, as in files that were joined by hand.
    fn mapping(&mut self, depth: usize) -> Result<Value, Fault> {
        let mut fields = Map::new();
        while let Some(key) = self.node(depth)? {
            let value = self.node(depth)?.unwrap_or_default();
            match key {
                Value::String(key) if key == "<<" => self.merge(&mut fields, value)?,
                Value::String(key) => drop(fields.insert(key, value)),
                // No field has such a name.
                Value::Array(_) | Value::Object(_) => {}
                key => drop(fields.insert(key.to_string(), value)),
            }
        }
        Ok(Value::Object(fields))
    }

    /// Adds the missing fields from the value of a merge key, which is a mapping or a sequence of mappings.
    fn merge(&mut self, fields: &mut Map<String, Value>, value: Value) -> Result<(), Fault> {
        match value {
            Value::Array(sources) => {
                for source in sources {
                    self.merge(fields, source)?;
                }
            }
            Value::Object(source) => {
                self.size.add(source.len(), 0)?;
                for (key, field) in source {
                    fields.entry(key).or_insert(field);
                }
            }
            _ => {}
        }
        Ok(())
    }
}

/// Returns whether an event is neither a node nor the end of one. The parser reports comments if any crate of the
/// application enables its feature for them.
fn is_metadata(event: &Event<'_>) -> bool {
    !event.is_node() && !matches!(event, Event::SequenceEnd { .. } | Event::MappingEnd { .. })
}

fn scalar(text: &str, style: ScalarStyle, tag: Option<&Tag>) -> Value {
    let has_tag = |name| tag.is_some_and(|tag| tag.suffix_in_namespace("tag:yaml.org,2002:").as_deref() == Some(name));
    if has_tag("binary")
        && let Ok(bytes) = BASE64_STANDARD.decode(text.replace(char::is_whitespace, ""))
    {
        return String::from_utf8_lossy(&bytes).into();
    }
    let is_plain = tag.is_none() && matches!(style, ScalarStyle::Plain { .. });
    if !is_plain && !["bool", "float", "int", "null"].into_iter().any(has_tag) {
        return text.into();
    }
    match text {
        "" | "~" | "null" | "Null" | "NULL" => Value::Null,
        "y" | "Y" | "yes" | "Yes" | "YES" | "on" | "On" | "ON" | "true" | "True" | "TRUE" => true.into(),
        "n" | "N" | "no" | "No" | "NO" | "off" | "Off" | "OFF" | "false" | "False" | "FALSE" => false.into(),
        // Each number of JSON is a number to kubectl too, and neither has one that is out of range, such as `1234e567`.
        _ => text.parse().map_or_else(|_| text.into(), Value::Number),
    }
}
