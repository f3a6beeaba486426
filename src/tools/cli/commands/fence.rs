//! Prints the SQL that makes a database check fencing tokens.

use ringfence_client::fence::{mysql_script, postgres_script};

use crate::args::fence::{Database, FenceCommand};
use crate::context::Done;
use crate::output::exit;
use crate::output::{Object, Output};

/// Runs the command. It needs no cluster.
pub fn run(output: Output, command: &FenceCommand) -> Done {
    let FenceCommand::Sql { database } = command;
    let (name, sql) = match database {
        Database::Postgres => ("postgres", postgres_script()),
        Database::Mysql => ("mysql", mysql_script()),
    };
    if output.is_json() {
        output.object(Object::new().field("database", name).field("sql", sql))?;
    } else {
        output.bytes(sql.as_bytes())?;
    }
    Ok(exit::DONE)
}
