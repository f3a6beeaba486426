//! The arguments of `ringfence fence`.

use clap::{Subcommand, ValueEnum};

/// The subcommands of `fence`, for databases that check fencing tokens.
#[derive(Debug, Subcommand)]
pub enum FenceCommand {
    /// Print the SQL that installs the token check in a database.
    #[command(after_help = "\
The SQL creates the table ringfence_fences and the routine ringfence_fence. Running it again keeps the stored tokens.
Call the routine first in each transaction. It fails if a transaction with a higher token has committed under that name:

  PostgreSQL   BEGIN; SELECT ringfence_fence('orders', 42); UPDATE ...; COMMIT;
  MySQL        BEGIN; CALL ringfence_fence('orders', 42); UPDATE ...; COMMIT;

Roll back if the check fails, because MySQL would continue the transaction.

Examples:
  ringfence fence sql postgres | psql shop
  ringfence fence sql mysql | mysql shop")]
    Sql {
        /// The kind of database.
        #[arg(ignore_case = true)]
        database: Database,
    },
}

/// The databases that Ringfence has SQL for.
#[derive(Debug, Clone, Copy, ValueEnum)]
pub enum Database {
    /// PostgreSQL.
    #[value(alias = "postgresql")]
    Postgres,
    /// MySQL 8.0.29 or later, or MariaDB.
    Mysql,
}
