//! Creates the schema, or its missing parts, for the first operation that writes.
use std::sync::{Mutex, MutexGuard};
use std::time::Duration;

use lock_core::internal::lock;
use lock_core::{Error, ErrorKind, Result};
use tokio::time::Instant;
use tokio_postgres::Row;

use crate::PostgresConfig;
use crate::error::{column, is_undefined};
use crate::schema::{Part, Procedure, Schema};
use crate::schema_layout::Layout;
use crate::session::Session;
use crate::statement::Statement;

/// How often a client that calls the first procedure, `lock_execute_v1`, checks whether it can switch to the second
/// procedure, `lock_execute_v2`.
const RECHECK_INTERVAL: Duration = Duration::from_secs(60);

pub(crate) struct Installer {
    schema: Schema,
    is_creation_allowed: bool,
    state: Mutex<State>,
}

#[derive(Clone, Default)]
pub(crate) struct State {
    /// The procedure in use, once the schema is known to exist.
    pub(crate) procedure: Option<Procedure>,
    /// What this client has created.
    pub(crate) created: Vec<Part>,
    /// The earliest time of the next check for the second procedure. `None` before the first check.
    next_upgrade: Option<Instant>,
}

impl Installer {
    pub(crate) fn new(config: &PostgresConfig) -> Self {
        Self { schema: config.schema.clone(), is_creation_allowed: config.creates_schema, state: Mutex::default() }
    }

    pub(crate) fn state(&self) -> MutexGuard<'_, State> {
        lock(&self.state)
    }

    /// Calls the newest procedure that the schema has, with the parameters of `call`. Returns `None` if the schema does
    /// not exist and `call` is not one that creates it.
    pub(crate) async fn call(&self, session: &mut Session, mut call: Statement) -> Result<Option<Vec<Row>>> {
        let mut is_retry = false;
        loop {
            let Some(procedure) = self.procedure(session, call.creates_schema).await? else { return Ok(None) };
            call.sql = self.schema.call(procedure);
            match session.execute(&call).await {
                Err(error) if is_undefined(&error) && is_retry => return Err(self.explain(session, &error).await),
                // An object is missing. Forget the procedure, so that the retry reads the layout again.
                Err(error) if is_undefined(&error) => self.state().procedure = None,
                result => return result.map(Some),
            }
            is_retry = true;
        }
    }

    /// Executes a statement that writes a watermark. If the statement fails because objects are missing, creates them
    /// and executes it again.
    pub(crate) async fn write_watermark(&self, session: &mut Session, statement: &Statement) -> Result<Vec<Row>> {
        match session.execute(statement).await {
            Err(error) if is_undefined(&error) => {}
            result => return result,
        }
        let mut layout = self.layout(session).await?;
        if !layout.has_locks {
            layout = self.create(session, layout, Part::Everything).await?;
        }
        if !layout.has_watermarks && self.version(session).await? == Schema::VERSION {
            self.create(session, layout, Part::Watermarks).await?;
        }
        match session.execute(statement).await {
            Err(error) if is_undefined(&error) => Err(self.explain(session, &error).await),
            result => result,
        }
    }

    /// Returns the procedure to call, or `None` if the schema is missing. If `may_create` is `true`, first creates or
    /// upgrades the schema as necessary.
    async fn procedure(&self, session: &mut Session, may_create: bool) -> Result<Option<Procedure>> {
        let State { procedure: known, next_upgrade, .. } = *self.state();
        let is_upgrade_due = may_create && next_upgrade.is_none_or(|next| next <= Instant::now());
        match known {
            Some(Procedure::Second) => return Ok(known),
            Some(Procedure::First) if !is_upgrade_due => return Ok(known),
            _ => {}
        }

        let mut layout = self.layout(session).await?;
        if layout.is_subscribed {
            if !may_create {
                return Ok(Some(layout.procedure));
            }
            let message = format!(
                "the tables in {} belong to a subscription, and locking there can stop the replication; use the \
                 publisher, or another lock_schema=",
                self.schema
            );
            return Err(Error::new(ErrorKind::Denied, message));
        }

        if may_create && !layout.has_locks {
            layout = self.create(session, layout, Part::Everything).await?;
        } else if is_upgrade_due && layout.can_upgrade {
            // An error is ignored, since locks also work with the first procedure.
            layout = self.create(session, layout, Part::SecondProcedure).await.unwrap_or(layout);
        }

        let mut state = self.state();
        state.procedure = if layout.has_locks { Some(layout.procedure) } else { None };
        if is_upgrade_due {
            state.next_upgrade = Some(Instant::now() + RECHECK_INTERVAL);
        }
        Ok(state.procedure)
    }

    /// Creates a part of the schema, and returns the new layout.
    async fn create(&self, session: &mut Session, layout: Layout, part: Part) -> Result<Layout> {
        let created = self.try_create(session, layout, part).await;
        // Several clients may try to create the part concurrently. The catalog's unique indexes then make the losers
        // wait for the winner's transaction, and fail afterwards. So an error counts only if the part is still missing.
        let layout = self.layout(session).await?;
        let Err(error) = created else {
            self.state().created.push(part);
            return Ok(layout);
        };
        match part {
            Part::Everything if !layout.has_locks => {
                Err(error.in_context(format_args!("cannot create the schema {}", self.schema)))
            }
            Part::Watermarks if !layout.has_watermarks => {
                // The new error deliberately has no source. With the server's response as its source, it would get the
                // general hint for a missing permission, which does not apply here.
                let fix = "as an administrator, apply the output of `lockctl schema` from the line `-- Watermarks` on";
                let message = format!("cannot add watermarks to the schema {}: {error}; {fix}", self.schema);
                Err(Error::new(error.kind(), message))
            }
            _ => Ok(layout),
        }
    }

    async fn try_create(&self, session: &mut Session, layout: Layout, part: Part) -> Result<()> {
        let denied = |message: String| Err(Error::new(ErrorKind::Denied, message));
        if !self.is_creation_allowed {
            return denied("create_schema=false forbids it; restore it, or apply the SQL of `lockctl schema`".into());
        }

        let creates_tables = part != Part::SecondProcedure;
        if creates_tables {
            let publications = session.execute(&layout.publications(&self.schema)).await?;
            if let Some(publication) = publications.first() {
                return denied(format!(
                    "the publication {:?} would include the new tables, and a subscriber that lacks them stops \
                     replicating; apply the SQL of `lockctl schema` to each subscriber and then to this database, or \
                     keep the locks in another database",
                    column::<&str>(Some(publication), 0)?,
                ));
            }
        }

        // Even `CREATE SCHEMA IF NOT EXISTS` needs a permission on the database, so it is sent only if necessary.
        let objects = self.schema.create_objects(part);
        let sql = if layout.has_schema { objects } else { self.schema.create_schema() + &objects };
        session.execute(&Statement::script(sql)).await.map(drop)
    }

    /// Explains why an object is missing from a schema that exists.
    async fn explain(&self, session: &mut Session, error: &Error) -> Error {
        let schema = &self.schema;
        match self.version(session).await {
            Ok(version) if version != Schema::VERSION => {
                let message = format!("the schema {schema} has version {version}, which requires a newer client");
                Error::new(ErrorKind::Unsupported, message)
            }
            _ => {
                let fix = "create the missing objects as in the output of `lockctl schema`";
                Error::new(ErrorKind::Denied, format!("{error}; the schema {schema} is incomplete: {fix}"))
            }
        }
    }

    async fn layout(&self, session: &mut Session) -> Result<Layout> {
        Layout::parse(&session.execute(&Layout::query(&self.schema)).await?)
    }

    async fn version(&self, session: &mut Session) -> Result<i32> {
        let query = Statement::select(&format!("SELECT {}.lock_schema_version()", self.schema));
        column(session.execute(&query).await?.first(), 0)
    }
}
