//! The name of the schema, and the SQL that defines it.
use std::fmt;

use lock_core::{Error, ErrorKind, Result};
use tokio_postgres::types::Type;

use crate::statement::Statement;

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

    /// Returns a query that has no row without the schema, and otherwise returns whether it has the lock objects.
    pub(crate) fn find(&self) -> Statement {
        let sql = "
            SELECT EXISTS (SELECT FROM pg_proc WHERE pronamespace = n.oid AND proname = 'lock_schema_version')
            FROM pg_namespace AS n WHERE nspname = $1";
        Statement::new(sql).bind(self.0.clone(), Type::TEXT)
    }

    /// Returns the statements that create the tables and routines. Even `CREATE SCHEMA IF NOT EXISTS` needs a
    /// permission on the database, so it is optional.
    pub(crate) fn definition(&self, creates_schema: bool) -> String {
        let mut tag = String::new();
        while self.0.contains(&format!("${tag}$")) {
            tag.push('q');
        }
        let objects = include_str!("schema_v1.sql")
            .replace("@quote@", &format!("${tag}$"))
            .replace("@schema@", &self.to_string());
        if creates_schema { format!("CREATE SCHEMA IF NOT EXISTS {self};\n\n{objects}") } else { objects }
    }

    /// Returns the statements that let `role` use locks, one per line.
    pub(crate) fn grants(&self, role: &str) -> String {
        let role = quote(role);
        let routines = include_str!("schema_v1.sql").lines().filter_map(|line| {
            let name = line.strip_prefix("CREATE FUNCTION ").or(line.strip_prefix("CREATE PROCEDURE "))?;
            Some(name.strip_prefix("@schema@.")?.split_once('(')?.0)
        });
        let mut objects = vec![format!("USAGE ON SCHEMA {self}")];
        objects.push(format!("SELECT, INSERT, UPDATE, DELETE ON {self}.lock_claims, {self}.lock_stripes"));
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
