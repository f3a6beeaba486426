//! `ringfence access …`, `user …`, `role …`, `login`, `whoami`, `can …`.

use std::ffi::OsString;
use std::path::PathBuf;
use std::time::Duration;

use clap::{Args, Subcommand, ValueEnum};

use super::{positive_duration, tls::file};

/// By which token a command says who asks.
#[derive(Debug, Clone, Default, Args)]
pub struct TokenArgs {
    /// File with the token that says who you are; by default what `ringfence login` left for these
    /// members.
    #[arg(long, global = true, env = "RINGFENCE_CREDENTIALS", value_name = "FILE", value_parser = file("--credentials or RINGFENCE_CREDENTIALS"))]
    pub credentials: Option<PathBuf>,
}

/// Where a password comes from: never the command line, which others can read.
#[derive(Debug, Clone, Args)]
pub struct PasswordArgs {
    /// Read the password from this file, `-` for standard input, instead of asking for it.
    #[arg(long, value_name = "FILE", value_parser = file("--password-file"))]
    pub password_file: Option<PathBuf>,
}

/// The user who logs in.
#[derive(Debug, Clone, Args)]
pub struct LoginArgs {
    /// The user.
    pub name: String,
    #[command(flatten)]
    pub password: PasswordArgs,
    /// How long the token is good; a year at most.
    #[arg(long = "for", value_name = "DURATION", default_value = "30days", value_parser = positive_duration)]
    pub life: Duration,
    /// Write the token into this file, `-` for standard output, and not where the next commands
    /// find it.
    #[arg(long, value_name = "FILE")]
    pub out: Option<PathBuf>,
    /// Stay, and replace the token whenever a third of its life is left.
    #[arg(long, requires = "password_file")]
    pub renew: bool,
}

/// What is asked about somebody.
#[derive(Debug, Clone, Args)]
pub struct CanArgs {
    /// A user, a certificate's name or a token's subject; "" for anonymous clients.
    pub who: String,
    /// What to do.
    pub verb: Verb,
    /// The key or the name; with a `*` at its end all that begin so. Not for `admin`.
    #[arg(required_if_eq_any([("verb", "read"), ("verb", "write"), ("verb", "lock")]))]
    pub key: Option<OsString>,
}

/// What rules are about.
#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
pub enum Verb {
    /// Read and watch keys.
    Read,
    /// Write and delete keys.
    Write,
    /// Claim and release locks, stand for elections.
    Lock,
    /// Everything else: members, rules, backups, release by force.
    Admin,
}

/// Whether rules are enforced.
#[derive(Debug, Subcommand)]
pub enum AccessCommand {
    /// Enforce the rules: from now on everybody may do what the roles say, and nothing else.
    #[command(after_help = "\
Examples:
  ringfence access on                                with a client certificate, or after `ringfence login`
  ringfence access on --admin alice                  also makes alice an admin, with a password, and logs you in as her

Whoever gives this command becomes an admin first, and can't lock out itself. Look with `ringfence can` before what others may do.")]
    On {
        /// The user that you are from now on, where no certificate or token says who you are.
        #[arg(long, value_name = "NAME")]
        admin: Option<String>,
        #[command(flatten)]
        password: PasswordArgs,
    },
    /// Let everybody do everything again. Users and roles stay.
    #[command(after_help = "\
Examples:
  ringfence access off
  ringfence access off --credentials /var/lib/ringfence/.machine-token     on a member's machine: the way back in")]
    Off,
    /// Show whether rules are enforced.
    #[command(after_help = "\
Examples:
  ringfence access status")]
    Status,
}

/// What can be done with users.
#[derive(Debug, Subcommand)]
pub enum UserCommand {
    /// List users and their roles.
    #[command(after_help = "\
Examples:
  ringfence user list")]
    List,
    /// Add a user.
    #[command(after_help = "\
Examples:
  ringfence user add alice --role app                asks for a password
  ringfence user add web-1 --role app --no-password  a certificate's name, or a token's subject
  ringfence user add \"\" --role reader --no-password anonymous clients")]
    Add {
        /// Its name.
        name: String,
        /// A role that it has; may be repeated.
        #[arg(long = "role", value_name = "NAME")]
        roles: Vec<String>,
        #[command(flatten)]
        password: PasswordArgs,
        /// Others say who it is: a certificate, or a token.
        #[arg(long, conflicts_with = "password_file")]
        no_password: bool,
    },
    /// Remove a user.
    #[command(after_help = "\
Examples:
  ringfence user delete alice")]
    Delete {
        /// Its name.
        name: String,
    },
    /// Give a user roles.
    #[command(after_help = "\
Examples:
  ringfence user grant alice reader")]
    Grant {
        /// Its name.
        name: String,
        /// The roles.
        #[arg(required = true)]
        roles: Vec<String>,
    },
    /// Take roles away from a user.
    #[command(after_help = "\
Examples:
  ringfence user revoke alice reader")]
    Revoke {
        /// Its name.
        name: String,
        /// The roles.
        #[arg(required = true)]
        roles: Vec<String>,
    },
    /// Change a user's password. Tokens that were given for the one before are no good any more.
    ///
    /// Admins change anybody's. Other users must enter their current password.
    #[command(after_help = "\
Examples:
  ringfence user password alice
  ringfence user password alice --password-file new.txt
  ringfence user password alice --present-password-file old.txt --password-file new.txt")]
    Password {
        /// Its name.
        name: String,
        #[command(flatten)]
        password: PasswordArgs,
        /// Read the present password from this file, `-` for standard input, instead of asking for
        /// it.
        #[arg(long, value_name = "FILE", value_parser = file("--present-password-file"), conflicts_with = "no_password")]
        present_password_file: Option<PathBuf>,
        /// Take the password away.
        #[arg(long, conflicts_with = "password_file")]
        no_password: bool,
    },
}

/// What can be done with roles.
#[derive(Debug, Subcommand)]
pub enum RoleCommand {
    /// List roles and what they allow.
    #[command(after_help = "\
Examples:
  ringfence role list")]
    List,
    /// Add a role, or put it in the place of the one with this name.
    #[command(after_help = "\
Examples:
  ringfence role put app --read 'app/*' --write 'app/*' --lock 'locks/app/*'
  ringfence role put reader --read '*'
  ringfence role put operator --read '*' --admin

A `*` at the end stands for all that begin so. What any of a user's roles allows is allowed.")]
    Put {
        /// Its name.
        name: String,
        /// Keys that may be read and watched; may be repeated, as the others.
        #[arg(long, value_name = "KEYS")]
        read: Vec<OsString>,
        /// Keys that may be written and deleted.
        #[arg(long, value_name = "KEYS")]
        write: Vec<OsString>,
        /// Locks and elections that may be claimed.
        #[arg(long, value_name = "NAMES")]
        lock: Vec<OsString>,
        /// May administer: members, rules, backups, release by force.
        #[arg(long)]
        admin: bool,
    },
    /// Remove a role, also from all users.
    #[command(after_help = "\
Examples:
  ringfence role delete app")]
    Delete {
        /// Its name.
        name: String,
    },
}
