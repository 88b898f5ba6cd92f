/// The syntax and behavior that differ between databases.
#[derive(Debug)]
pub struct Dialect {
    /// Begins a transaction whose queries all see the snapshot of the first one.
    pub(super) begin_snapshot: &'static str,
    /// The type name to use in a cast to a 64-bit integer.
    pub(super) integer: &'static str,
    /// Selects the row of a fence table whose name is exactly `$1`.
    pub(super) has_name: &'static str,
    /// Makes an `INSERT` keep an existing row.
    pub(super) on_conflict: &'static str,
    /// The locking clause that makes a query see the same version of the row as the transaction's last `UPDATE` saw.
    pub(super) after_update: &'static str,
    /// Whether placeholders are written as `$1` and `$2`. If not, each use of a parameter is a `?` with its own
    /// argument.
    pub(super) has_numbered_parameters: bool,
    /// Whether a cluster ignores an `UPDATE` that leaves its row unchanged when it checks for conflicts.
    pub(super) ignores_unchanged_rows: bool,
    /// Whether the database may store a number that is too large for its column as the column's maximum value.
    pub(super) clamps_integers: bool,
}

#[cfg(any(feature = "postgres", feature = "sqlite"))]
pub(super) const COMMON: Dialect = Dialect {
    begin_snapshot: "BEGIN",
    integer: "BIGINT",
    has_name: "name = $1",
    on_conflict: "ON CONFLICT (name) DO NOTHING",
    after_update: "",
    has_numbered_parameters: true,
    ignores_unchanged_rows: false,
    clamps_integers: false,
};
