//! Which of the lock objects exist in the database.
use lock_core::Result;
use tokio_postgres::Row;
use tokio_postgres::types::Type;

use crate::error::column;
use crate::schema::{Procedure, Schema};
use crate::statement::Statement;

/// Selects the data for a `Layout`. The query needs no permission, and returns one row even if the schema does not
/// exist.
const QUERY: &str = "
    SELECT n.oid IS NOT NULL,
        EXISTS (
            SELECT FROM pg_proc WHERE pronamespace = n.oid AND proname = 'lock_execute_v1'
                AND pg_get_userbyid(proowner) = current_user AND has_schema_privilege(n.oid, 'CREATE')
        ),
        ARRAY(SELECT proname::text FROM pg_proc WHERE pronamespace = n.oid AND proname = ANY ($2::name[])),
        EXISTS (
            SELECT FROM pg_proc WHERE pronamespace = n.oid AND proname = 'lock_execute_v2'
                AND has_function_privilege(oid, 'EXECUTE')
        ),
        to_regclass('pg_catalog.pg_publication_namespace') IS NOT NULL,
        EXISTS (
            SELECT FROM pg_class AS c JOIN pg_subscription_rel ON srrelid = c.oid
                JOIN pg_stat_subscription ON subid = srsubid JOIN pg_subscription USING (subname)
            WHERE relnamespace = n.oid AND relname = 'lock_stripes' AND subenabled
                AND subdbid = (SELECT oid FROM pg_database WHERE datname = current_database())
        )
    FROM (SELECT) AS always LEFT JOIN pg_namespace AS n ON nspname = $1";

// Each constant names one routine from a part of the schema. If the routine exists, so does its part.
const LOCKS_ROUTINE: &str = "lock_schema_version";
const WATERMARKS_ROUTINE: &str = "lock_write_watermark_v1";
const SECOND_PROCEDURE: &str = "lock_execute_v2";

#[derive(Clone, Copy)]
pub(crate) struct Layout {
    pub(crate) has_schema: bool,
    pub(crate) has_locks: bool,
    pub(crate) has_watermarks: bool,
    /// Whether the schema has only the first procedure, and the client's role may add the second one. Only the owner of
    /// the first procedure may do so, because other roles will execute the procedure that it adds.
    pub(crate) can_upgrade: bool,
    /// Whether logical replication writes to the lock tables.
    pub(crate) is_subscribed: bool,
    /// The newest procedure that the role may call.
    pub(crate) procedure: Procedure,
    /// Whether the server supports publications `FOR TABLES IN SCHEMA`.
    can_publish_schemas: bool,
}

impl Layout {
    pub(crate) fn query(schema: &Schema) -> Statement {
        let routines = vec![LOCKS_ROUTINE, WATERMARKS_ROUTINE, SECOND_PROCEDURE];
        Statement::select(QUERY).bind(schema.name().to_owned(), Type::TEXT).bind(routines, Type::TEXT_ARRAY)
    }

    pub(crate) fn parse(rows: &[Row]) -> Result<Self> {
        let row = rows.first();
        let routines: Vec<&str> = column(row, 2)?;
        let has_schema: bool = column(row, 0)?;
        let may_add_procedure: bool = column(row, 1)?;
        let may_call_second: bool = column(row, 3)?;
        Ok(Self {
            has_schema,
            has_locks: routines.contains(&LOCKS_ROUTINE),
            has_watermarks: routines.contains(&WATERMARKS_ROUTINE),
            can_upgrade: may_add_procedure && !routines.contains(&SECOND_PROCEDURE),
            procedure: if may_call_second { Procedure::Second } else { Procedure::First },
            can_publish_schemas: column(row, 4)?,
            is_subscribed: column(row, 5)?,
        })
    }

    /// Returns a query for the names of the publications that would include a new table in `schema`.
    pub(crate) fn publications(&self, schema: &Schema) -> Statement {
        let schema_publications = "
            SELECT pnpubid FROM pg_publication_namespace JOIN pg_namespace AS n ON n.oid = pnnspid WHERE nspname = $1";
        let by_schema = if self.can_publish_schemas { schema_publications } else { "NULL" };
        let sql = format!("SELECT pubname::text FROM pg_publication WHERE puballtables OR oid IN ({by_schema})");
        Statement::select(&sql).bind(schema.name().to_owned(), Type::TEXT)
    }
}
