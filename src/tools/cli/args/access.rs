//! The arguments of `ringfence access`, `user`, `role`, `login`, `whoami` and `can`.

use std::ffi::OsString;
use std::path::PathBuf;
use std::time::Duration;

use clap::{ArgGroup, Args, Subcommand, ValueEnum};

use super::{any_number, number, positive_duration, tls::file};

/// The command line's name for the user that the API calls by the empty name.
pub const ANONYMOUS: &str = "(anonymous)";

/// Parses a user's name. An unset shell variable must not stand for every stranger.
fn user_name(text: &str) -> Result<String, String> {
    match text {
        "" => Err(format!("the name is empty; for every client without a name, write '{ANONYMOUS}'")),
        ANONYMOUS => Ok(String::new()),
        name => Ok(name.to_owned()),
    }
}

/// Parses the name of a user to log in as.
fn own_name(text: &str) -> Result<String, String> {
    let name = user_name(text).ok().filter(|name| !name.is_empty());
    name.ok_or_else(|| "give a user's name; the anonymous user can't log in".to_owned())
}

/// Where to read a password from. A password is never given on the command line, because other
/// users can read command lines.
#[derive(Debug, Clone, Args)]
pub struct PasswordArgs {
    /// Read the password from this file, `-` for standard input, instead of asking for it.
    #[arg(long, value_name = "FILE", value_parser = file("--password-file"))]
    pub password_file: Option<PathBuf>,
}

/// The arguments of `login`.
#[derive(Debug, Clone, Args)]
pub struct LoginArgs {
    /// Name of the user.
    #[arg(value_parser = own_name)]
    pub name: String,
    #[command(flatten)]
    pub password: PasswordArgs,
    /// How long the token is valid; a year at most.
    #[arg(long = "for", value_name = "DURATION", default_value = "30days", value_parser = positive_duration)]
    pub life: Duration,
    /// Write the token to this file, `-` for standard output, instead of saving the login.
    #[arg(long, value_name = "FILE")]
    pub out: Option<PathBuf>,
    /// Keep running, and replace the token whenever a third of its lifetime is left, or the
    /// cluster refuses it, as after a new password. Waits for a cluster that is down.
    #[arg(long, requires = "password_file")]
    pub renew: bool,
}

/// The permission to check.
#[derive(Debug, Clone, Args)]
pub struct CanArgs {
    /// A user, a certificate's name or a token's subject; '(anonymous)' for clients without a name.
    #[arg(value_parser = user_name)]
    pub who: String,
    /// The action.
    pub verb: Verb,
    /// The key or the lock's name; a `*` at the end makes it a prefix. Omit it for `admin`.
    #[arg(required_if_eq_any([("verb", "read"), ("verb", "write"), ("verb", "lock")]))]
    pub key: Option<OsString>,
}

/// The actions that rules allow.
#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
pub enum Verb {
    /// Read and watch keys.
    Read,
    /// Write and delete keys.
    Write,
    /// Claim and release locks, and campaign in elections.
    Lock,
    /// Administer the cluster: members, access rules, backups and forced releases.
    Admin,
}

/// The subcommands of `access`, which control whether access rules are enforced.
#[derive(Debug, Subcommand)]
pub enum AccessCommand {
    /// Enforce the rules: callers may then do only what their roles allow.
    #[command(after_help = "\
Examples:
  ringfence access on                                with a client certificate, or after `ringfence login`
  ringfence access on --admin alice                  also makes alice an admin, with a password, and logs you in as her
  ringfence access on --admin alice --credentials /var/lib/ringfence/.machine-token    in a cluster that began closed

This command first makes you an admin, so you can't lock yourself out. Check other users' rights with `ringfence can` before you run it.")]
    On {
        /// Make this user an admin and log in as that user. Needed if no certificate or token
        /// identifies you.
        #[arg(long, value_name = "NAME", value_parser = own_name)]
        admin: Option<String>,
        #[command(flatten)]
        password: PasswordArgs,
    },
    /// Stop enforcing the rules. Users and roles stay.
    #[command(after_help = "\
Examples:
  ringfence access off
  ringfence access off --credentials /var/lib/ringfence/.machine-token     on a member's machine, if you are locked out")]
    Off,
    /// Show whether rules are enforced.
    #[command(after_help = "\
Examples:
  ringfence access status")]
    Status,
}

/// The subcommands of `user`.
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
  ringfence user add alice --role app                           asks for a password
  ringfence user add web-1 --role app --no-password             a certificate's name, or a token's subject
  ringfence user add '(anonymous)' --role reader --no-password  every client without a name")]
    Add {
        /// Name of the user.
        #[arg(value_parser = user_name)]
        name: String,
        /// A role to grant; may be repeated.
        #[arg(long = "role", value_name = "NAME")]
        roles: Vec<String>,
        #[command(flatten)]
        password: PasswordArgs,
        /// Set no password. A certificate or a token then identifies the user.
        #[arg(long, conflicts_with = "password_file")]
        no_password: bool,
    },
    /// Remove a user.
    #[command(after_help = "\
Examples:
  ringfence user delete alice")]
    Delete {
        /// Name of the user.
        #[arg(value_parser = user_name)]
        name: String,
    },
    /// Give a user roles.
    #[command(after_help = "\
Examples:
  ringfence user grant alice reader")]
    Grant {
        /// Name of the user.
        #[arg(value_parser = user_name)]
        name: String,
        /// The roles to grant.
        #[arg(required = true)]
        roles: Vec<String>,
    },
    /// Take roles away from a user.
    #[command(after_help = "\
Examples:
  ringfence user revoke alice reader")]
    Revoke {
        /// Name of the user.
        #[arg(value_parser = user_name)]
        name: String,
        /// The roles to revoke.
        #[arg(required = true)]
        roles: Vec<String>,
    },
    /// Change a user's password. Tokens issued for the old password become invalid.
    ///
    /// Admins can change any password. Other users must enter their current password.
    #[command(after_help = "\
Examples:
  ringfence user password alice
  ringfence user password alice --password-file new.txt
  ringfence user password alice --present-password-file old.txt --password-file new.txt
  ringfence user password app --keep-old --password-file new.txt    both count, while you deploy the new one
  ringfence user password app --retire-old")]
    Password {
        /// Name of the user.
        #[arg(value_parser = user_name)]
        name: String,
        #[command(flatten)]
        password: PasswordArgs,
        /// Read the current password from this file, `-` for standard input, instead of asking.
        #[arg(long, value_name = "FILE", value_parser = file("--present-password-file"), conflicts_with = "no_password")]
        present_password_file: Option<PathBuf>,
        /// Remove the password.
        #[arg(long, conflicts_with = "password_file")]
        no_password: bool,
        /// Keep the present password and its tokens valid beside the new one. Needs an admin.
        #[arg(long, conflicts_with_all = ["no_password", "present_password_file"])]
        keep_old: bool,
        /// End the password that --keep-old has kept, and its tokens.
        #[arg(long, conflicts_with_all = ["no_password", "present_password_file", "password_file", "keep_old"])]
        retire_old: bool,
    },
}

/// A quota's new value; `None` removes the quota.
#[derive(Debug, Clone, Copy)]
pub struct Limit(pub Option<u64>);

/// The arguments of `role quota`.
#[derive(Debug, Clone, Args)]
#[command(group(ArgGroup::new("quotas").required(true).multiple(true)))]
pub struct QuotaArgs {
    /// Name of the role.
    pub name: String,
    /// Reads and writes a second, on each member.
    #[arg(long, group = "quotas", value_name = "NUMBER|none", value_parser = limit(number(1..=1_000_000)))]
    pub requests: Option<Limit>,
    /// Open watches, on each member.
    #[arg(long, group = "quotas", value_name = "NUMBER|none", value_parser = limit(any_number))]
    pub watches: Option<Limit>,
    /// Sessions and leases. Each lock that is held or awaited usually has one.
    #[arg(long, group = "quotas", value_name = "NUMBER|none", value_parser = limit(any_number))]
    pub sessions: Option<Limit>,
    /// Keys in the ranges that the user may write.
    #[arg(long, group = "quotas", value_name = "NUMBER|none", value_parser = limit(any_number))]
    pub keys: Option<Limit>,
    /// The size of those keys and their values: bytes, or with KiB, MiB or GiB.
    #[arg(long, group = "quotas", value_name = "SIZE|none", value_parser = limit(size))]
    pub bytes: Option<Limit>,
}

/// Makes a parser that also takes the word `none`.
fn limit(parse: impl Fn(&str) -> Result<u64, String> + Clone) -> impl Fn(&str) -> Result<Limit, String> + Clone {
    move |text| {
        if text.trim().eq_ignore_ascii_case("none") { Ok(Limit(None)) } else { parse(text).map(Some).map(Limit) }
    }
}

fn size(text: &str) -> Result<u64, String> {
    let text = text.trim().to_ascii_lowercase();
    let units = [("kib", 1 << 10), ("mib", 1 << 20), ("gib", 1 << 30), ("", 1)];
    let bytes = units.iter().find_map(|(unit, bytes)| any_number(text.strip_suffix(unit)?).ok()?.checked_mul(*bytes));
    bytes.ok_or_else(|| "write a whole number of bytes, KiB, MiB or GiB, for example 50MiB".to_owned())
}

/// The subcommands of `role`.
#[derive(Debug, Subcommand)]
pub enum RoleCommand {
    /// List the roles with their rules and quotas.
    #[command(after_help = "\
Examples:
  ringfence role list")]
    List,
    /// Show a role's rules, quotas and users.
    #[command(after_help = "\
Examples:
  ringfence role show app")]
    Show {
        /// Name of the role.
        name: String,
    },
    /// Limit each user of a role, at once and on all members. Quotas that you don't name stay.
    #[command(after_help = "\
Examples:
  ringfence role quota app --requests 500 --sessions 100 --keys 10000 --bytes 50MiB
  ringfence role quota app --requests none

A role's quota replaces the member's setting. Of a user's roles that set a quota, the largest counts;
this command names the users that another role allows more.")]
    Quota(QuotaArgs),
    /// Add a role, or replace the rules of the role with this name.
    #[command(after_help = "\
Examples:
  ringfence role put app --read 'app/*' --write 'app/*' --lock 'locks/app/*'
  ringfence role put reader --read '*'
  ringfence role put operator --read '*' --admin

A `*` at the end makes a prefix. A user may do anything that one of its roles allows.")]
    Put {
        /// Name of the role.
        name: String,
        /// Keys that may be read and watched; may be repeated, like --write and --lock.
        #[arg(long, value_name = "KEYS")]
        read: Vec<OsString>,
        /// Keys that may be written and deleted.
        #[arg(long, value_name = "KEYS")]
        write: Vec<OsString>,
        /// Locks and elections that may be claimed.
        #[arg(long, value_name = "NAMES")]
        lock: Vec<OsString>,
        /// Allow administration: members, access rules, backups and forced releases.
        #[arg(long)]
        admin: bool,
    },
    /// Delete a role, and revoke it from all users.
    #[command(after_help = "\
Examples:
  ringfence role delete app")]
    Delete {
        /// Name of the role.
        name: String,
    },
}
