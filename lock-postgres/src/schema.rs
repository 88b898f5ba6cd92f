//! The name of the schema, and the SQL that defines it.
use std::fmt;

use lock_core::{Error, ErrorKind, Result};
use tokio_postgres::types::Type;

use crate::statement::Statement;

const LOCKS: &str = include_str!("schema_v1.sql");

/// An addition that clients without watermarks ignore, so it has the same schema version.
const WATERMARKS: &str = include_str!("watermarks_v1.sql");

/// The name of a schema. `Display` quotes it as an identifier.
#[derive(Clone, Debug)]
pub(crate) struct Schema(String);

impl Schema {
    pub(crate) const DEFAULT: &str = "fencelock";

    /// The version that `schema_v1.sql` defines. A later one supports this client if it keeps the objects of this one.
    pub(crate) const VERSION: i32 = 1;

    pub(crate) fn new(name: &str) -> Result<Self> {
        // The server truncates a longer name, and `pg_temp` is a different schema in each session.
        if !(1..=63).contains(&name.len()) || name.contains(char::is_control) || name.starts_with("pg_") {
            let message = "invalid schema: expected 1 to 63 bytes, without control characters or the prefix pg_";
            return Err(Error::new(ErrorKind::InvalidConfig, message));
        }
        Ok(Self(name.to_owned()))
    }

    pub(crate) fn name(&self) -> &str {
        &self.0
    }

    /// Returns a query that has no row without the schema, and otherwise returns whether it has the objects for locks,
    /// and those for watermarks.
    pub(crate) fn find(&self) -> Statement {
        let sql = "
            SELECT EXISTS (SELECT FROM pg_proc WHERE pronamespace = n.oid AND proname = 'lock_schema_version'),
                EXISTS (SELECT FROM pg_proc WHERE pronamespace = n.oid AND proname = 'lock_write_watermark_v1')
            FROM pg_namespace AS n WHERE nspname = $1";
        Statement::new(sql).bind(self.0.clone(), Type::TEXT)
    }

    /// Returns the statements that create the tables and routines. Even `CREATE SCHEMA IF NOT EXISTS` needs a
    /// permission on the database, so it is optional.
    pub(crate) fn definition(&self, creates_schema: bool) -> String {
        let objects = self.fill_in(&[LOCKS, WATERMARKS].join("\n"));
        if creates_schema { format!("CREATE SCHEMA IF NOT EXISTS {self};\n\n{objects}") } else { objects }
    }

    /// Returns the part of the [`definition`](Self::definition) that adds watermarks.
    pub(crate) fn watermarks_definition(&self) -> String {
        self.fill_in(WATERMARKS)
    }

    fn fill_in(&self, sql: &str) -> String {
        let mut tag = String::new();
        while self.0.contains(&format!("${tag}$")) {
            tag.push('q');
        }
        sql.replace("@quote@", &format!("${tag}$")).replace("@schema@", &self.to_string())
    }

    /// Returns the statements that let `role` use locks, one per line.
    pub(crate) fn grants(&self, role: &str) -> String {
        let role = quote(role);
        let routines = LOCKS.lines().chain(WATERMARKS.lines()).filter_map(|line| {
            let name = line.strip_prefix("CREATE FUNCTION ").or(line.strip_prefix("CREATE PROCEDURE "))?;
            Some(name.strip_prefix("@schema@.")?.split_once('(')?.0)
        });
        let mut objects = vec![format!("USAGE ON SCHEMA {self}")];
        objects.push(format!("SELECT, INSERT, UPDATE, DELETE ON {self}.lock_claims, {self}.lock_stripes"));
        objects.push(format!("SELECT, INSERT, UPDATE, DELETE ON {self}.lock_watermarks"));
        objects.extend(routines.map(|routine| format!("EXECUTE ON ROUTINE {self}.{routine}")));
        objects.iter().fold("\n".to_owned(), |sql, object| sql + &format!("GRANT {object} TO {role};\n"))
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
