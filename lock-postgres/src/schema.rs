//! The name of the schema, and the SQL that defines it.
use std::fmt;

use lock_core::{Error, ErrorKind, Result};

const LOCKS: &str = include_str!("schema_v1.sql");

// Older clients ignore these two additions, so the schema has the same version with and without them.
const WATERMARKS: &str = include_str!("watermarks_v1.sql");
const SECOND_PROCEDURE: &str = include_str!("execute_v2.sql");

/// The server truncates longer identifiers.
const MAX_NAME_BYTES: usize = 63;

/// The objects that are created together.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Part {
    Everything,
    Watermarks,
    SecondProcedure,
}

/// The procedures that execute lock operations. Both have the same parameters, and mutual exclusion holds between
/// clients that call different ones.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Procedure {
    /// `lock_execute_v1`
    First,
    /// `lock_execute_v2`
    Second,
}

/// The name of a schema. `Display` quotes it as an identifier.
#[derive(Clone, Debug)]
pub(crate) struct Schema(String);

impl Schema {
    pub(crate) const DEFAULT: &str = "fencelock";

    /// The schema version that `schema_v1.sql` defines. This client also works with a later version, provided that the
    /// objects of this version still exist in it.
    pub(crate) const VERSION: i32 = 1;

    pub(crate) fn new(name: &str) -> Result<Self> {
        let has_valid_length = (1..=MAX_NAME_BYTES).contains(&name.len());
        // PostgreSQL reserves the prefix `pg_`. For example, `pg_temp` is a different schema in each session.
        if !has_valid_length || name.contains(char::is_control) || name.starts_with("pg_") {
            let message = "invalid schema: expected 1 to 63 bytes, without control characters or the prefix pg_";
            return Err(Error::new(ErrorKind::InvalidConfig, message));
        }
        Ok(Self(name.to_owned()))
    }

    pub(crate) fn name(&self) -> &str {
        &self.0
    }

    /// Returns the SQL that calls `procedure`.
    pub(crate) fn call(&self, procedure: Procedure) -> String {
        let version = if procedure == Procedure::First { 1 } else { 2 };
        format!("CALL {self}.lock_execute_v{version}($1, $2, $3, $4, $5, $6, $7, $8, $9, $10, $11, NULL)")
    }

    /// Returns the statement that creates the empty schema.
    pub(crate) fn create_schema(&self) -> String {
        format!("CREATE SCHEMA IF NOT EXISTS {self};\n\n")
    }

    /// Returns the statements that create the tables and routines of `part`.
    pub(crate) fn create_objects(&self, part: Part) -> String {
        // The routines' bodies contain the schema's name, so they need a dollar quote that does not occur in the name.
        let mut tag = String::new();
        while self.0.contains(&format!("${tag}$")) {
            tag.push('q');
        }
        part.sql().replace("@quote@", &format!("${tag}$")).replace("@schema@", &self.to_string())
    }

    /// Returns the statements that let `role` use locks, one per line.
    pub(crate) fn grants(&self, role: &str) -> String {
        let role = quote(role);
        let mut permissions = vec![
            format!("USAGE ON SCHEMA {self}"),
            format!("SELECT, INSERT, UPDATE, DELETE ON {self}.lock_claims, {self}.lock_stripes"),
            format!("SELECT, INSERT, UPDATE, DELETE ON {self}.lock_watermarks"),
        ];
        for routine in Part::Everything.sql().lines().filter_map(created_routine) {
            permissions.push(format!("EXECUTE ON ROUTINE {self}.{routine}"));
        }

        let mut sql = "\n".to_owned();
        for permission in permissions {
            sql += &format!("GRANT {permission} TO {role};\n");
        }
        sql
    }
}

/// Returns the name in a line such as `CREATE PROCEDURE @schema@.name(`.
fn created_routine(line: &str) -> Option<&str> {
    if !line.starts_with("CREATE ") || line.starts_with("CREATE TABLE") {
        return None;
    }
    let (_, signature) = line.split_once("@schema@.")?;
    let (name, _) = signature.split_once('(')?;
    Some(name)
}

impl Part {
    fn sql(self) -> String {
        match self {
            Self::Everything => [LOCKS, WATERMARKS, SECOND_PROCEDURE].join("\n"),
            Self::Watermarks => WATERMARKS.to_owned(),
            Self::SecondProcedure => SECOND_PROCEDURE.to_owned(),
        }
    }
}

impl Default for Schema {
    fn default() -> Self {
        Self(Self::DEFAULT.to_owned())
    }
}

impl fmt::Display for Schema {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&quote(&self.0))
    }
}

fn quote(identifier: &str) -> String {
    format!("\"{}\"", identifier.replace('"', "\"\""))
}
