use std::any::type_name;
use std::fmt;
use std::sync::Arc;

use sqlx::error::BoxDynError;
use sqlx::{Arguments, Encode, Type};

use super::database::SqlDatabase;
use crate::error::{Error, Result};

type EncodeKey<DB> = dyn Fn(&mut <DB as sqlx::Database>::Arguments) -> Result<(), BoxDynError> + Send + Sync;

/// The row whose column `token` stores the token of a [`SqlFence`](crate::SqlFence).
///
/// Table and column names are inserted into statements as they are, so they can be quoted or have a schema.
#[non_exhaustive]
pub struct TokenRow<DB: SqlDatabase> {
    pub(super) table: &'static str,
    pub(super) key: Key<DB>,
    /// The name of the key's Rust type.
    key_type: &'static str,
    pub(super) has_written: bool,
}

pub(super) enum Key<DB: SqlDatabase> {
    /// The name of a row in a fence table.
    Name(String),
    /// A column of an application's table, and its value.
    Column(&'static str, Arc<EncodeKey<DB>>),
}

impl<DB: SqlDatabase> TokenRow<DB> {
    /// Selects the row `name` of a fence table, which is inserted if it is missing. One row serves one lock, which
    /// can protect any number of tables. Create the table with your other migrations:
    ///
    /// ```sql
    /// CREATE TABLE fences (name TEXT PRIMARY KEY, token BIGINT NOT NULL DEFAULT 0, written BIGINT)
    /// ```
    ///
    /// Only shared locks need the column `written`. It is maintained if it exists. On MySQL, `name` is a
    /// `VARBINARY(512)`.
    pub fn in_fence_table(table: &'static str, name: impl Into<String>) -> Self {
        Self { table, key: Key::Name(name.into()), key_type: "name", has_written: false }
    }

    /// Selects the row of an application's table whose unique column `key_column` equals `key`. The table needs a
    /// column `token BIGINT`, and the row must exist.
    ///
    /// Deleting the row deletes its token. Use a fence table for rows that come and go, and for semaphores.
    pub fn in_data_table<K>(table: &'static str, key_column: &'static str, key: K) -> Self
    where
        K: for<'q> Encode<'q, DB> + Type<DB> + Send + Sync + 'static,
    {
        let encode: Arc<EncodeKey<DB>> = Arc::new(move |arguments| arguments.add(&key));
        Self { table, key: Key::Column(key_column, encode), key_type: type_name::<K>(), has_written: false }
    }

    /// Declares that the data table also has the column `written BIGINT`, which shared locks need.
    ///
    /// **Writers have to declare the column too**, or stale readers are not rejected. The fence does not detect the
    /// column by itself, because an application's column of that name may contain other data.
    #[must_use]
    pub fn with_written(mut self) -> Self {
        self.has_written = true;
        self
    }

    pub(super) fn key_column(&self) -> &'static str {
        match self.key {
            Key::Name(_) => "name",
            Key::Column(column, _) => column,
        }
    }

    /// Returns the condition that selects the row.
    ///
    /// For a data table, the condition includes the key's Rust type in an SQL comment. sqlx caches prepared statements
    /// by their text, and a cached statement has fixed parameter types. So keys of different types need different
    /// texts.
    pub(super) fn condition(&self) -> String {
        match self.key {
            Key::Name(_) => DB::DIALECT.has_name.into(),
            Key::Column(column, _) => format!("{column} = $1 /* {} */", self.key_type),
        }
    }

    pub(super) fn columns(&self) -> &'static str {
        if self.has_written { "token, written" } else { "token" }
    }

    /// Returns a statement and its arguments. In `text`, the key is `$1` and the token `$2`.
    pub(super) fn bind(&self, mut text: String, token: Option<i64>) -> Result<(String, DB::Arguments)> {
        let parameters;
        if DB::DIALECT.has_numbered_parameters {
            parameters = match token {
                Some(token) => vec![Parameter::Key, Parameter::Token(token)],
                None => vec![Parameter::Key],
            };
        } else {
            parameters = parameters_in_order_of_use(&text, token);
            text = text.replace("($1", "(?").replace(" $1", " ?").replace(" $2", " ?");
        }

        let mut arguments = DB::Arguments::default();
        for parameter in parameters {
            let encoded = match (parameter, &self.key) {
                (Parameter::Token(token), _) => DB::encode_integer(&mut arguments, token),
                (Parameter::Key, Key::Name(name)) => DB::encode_text(&mut arguments, name),
                (Parameter::Key, Key::Column(_, encode)) => encode(&mut arguments),
            };
            encoded.map_err(Error::Store)?;
        }
        Ok((text, arguments))
    }
}

/// The value for a placeholder of a statement.
enum Parameter {
    Key,
    Token(i64),
}

/// Returns one parameter for each use of `$1` or `$2` in `text`.
fn parameters_in_order_of_use(text: &str, token: Option<i64>) -> Vec<Parameter> {
    let mut parameters = Vec::new();
    for (index, _) in text.match_indices('$') {
        let (before, placeholder) = text.split_at(index);
        // A `$` can also be inside an identifier.
        if !before.ends_with([' ', '(']) {
            continue;
        }
        match token {
            Some(token) if placeholder.starts_with("$2") => parameters.push(Parameter::Token(token)),
            _ => parameters.push(Parameter::Key),
        }
    }
    parameters
}

impl<DB: SqlDatabase> Clone for TokenRow<DB> {
    fn clone(&self) -> Self {
        let key = match &self.key {
            Key::Name(name) => Key::Name(name.clone()),
            Key::Column(column, encode) => Key::Column(column, Arc::clone(encode)),
        };
        Self { key, ..*self }
    }
}

impl<DB: SqlDatabase> fmt::Debug for TokenRow<DB> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("TokenRow").field("table", &self.table).finish_non_exhaustive()
    }
}
