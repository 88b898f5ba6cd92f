/// The syntax and behavior that differ between databases.
#[derive(Debug)]
pub struct Dialect {
    /// Begins a transaction whose queries all see the snapshot of the first one.
    pub(super) begin_snapshot: &'static str,
    /// The type of a cast to a 64-bit integer.
    pub(super) integer: &'static str,
    /// Selects the row of a fence table whose name is exactly `$1`.
    pub(super) has_name: &'static str,
    /// Makes an `INSERT` keep an existing row.
    pub(super) on_conflict: &'static str,
    /// Makes a query see the row as the transaction's last `UPDATE` did.
    pub(super) after_update: &'static str,
    /// Whether it has `$1` and `$2`, instead of a `?` with its own argument for each use.
    pub(super) has_numbered_parameters: bool,
    /// Whether a cluster detects no conflict with an `UPDATE` that leaves its row unchanged.
    pub(super) ignores_unchanged_rows: bool,
    /// Whether a number that does not fit its column may be stored as the largest one that does.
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
