//! Access control: the commands `access`, `user`, `role`, `login`, `whoami` and `can`.

use std::ffi::{OsStr, OsString};
use std::io::IsTerminal;
use std::os::unix::ffi::OsStrExt;
use std::path::{Path, PathBuf};
use std::time::Duration;

use ringfence_client::{Keys, Rights, Role, Rule, User, WhoAmI};

use super::names::{NewUser, refuse_taken};
use super::roles;
use crate::args::access::{AccessCommand, CanArgs, LoginArgs, PasswordArgs, RoleCommand, UserCommand, Verb};
use crate::context::{Context, Done};
use crate::output::exit;
use crate::output::failure::Failure;
use crate::output::{Object, escape, wall_time};
use crate::tokens::{self, Token};

/// The role that `access on` grants to its caller.
const ADMIN: &str = "admin";
const ROLES_OFF: &str = "roles are not enforced. A port serves only the machine token, and on loopback the server's own \
                         user, unless it requires certificates or its member has trusted_network = \"all\"";
/// Shortest interval between two checks of whether a token needs to be renewed.
const RENEWAL_POLL_MIN: Duration = Duration::from_millis(100);
/// Longest such interval. Each check asks the cluster whether it still accepts the token.
const RENEWAL_POLL_MAX: Duration = Duration::from_secs(10);
/// A wrong password is dear for a member to check, so a failed login waits for this many intervals,
/// unless the cluster was unavailable.
const REFUSAL_POLLS: u32 = 3;
/// Maximum size of a password file. A larger file surely doesn't contain just a password.
const PASSWORD_BYTES_MAX: u64 = 4096;

/// Runs an `access` subcommand, which switches the enforcement of access rules on or off.
pub async fn run(context: &Context, command: AccessCommand) -> Done {
    let access = context.client.access();
    let enforced = match command {
        AccessCommand::On { admin, password } => {
            switch_on(context, admin, &password).await?;
            true
        }
        AccessCommand::Off => {
            access.enforce(false).await?;
            false
        }
        AccessCommand::Status => access.who_am_i().await?.enforced,
    };
    let words = if enforced { "roles are enforced" } else { ROLES_OFF };
    context.finish(|| Object::new().field("enforced", enforced), || words.to_owned())
}

/// Makes `admin`, or else the caller, an admin, and then switches on access control as that admin.
/// The cluster refuses to switch it on if that would lock the caller out.
async fn switch_on(context: &Context, admin: Option<String>, password: &PasswordArgs) -> Result<(), Failure> {
    let access = context.client.access();
    let me = match access.who_am_i().await {
        // The saved token may be from a former cluster at this address. Ignore that the cluster
        // rejects the token, because the login below replaces the token.
        Err(ringfence_client::Error::Refused { reason, .. }) if reason == "UNIDENTIFIED" && admin.is_some() => None,
        answer => Some(answer?),
    };
    let may_administer = me.as_ref().is_none_or(|me| me.admin || me.machine || !me.enforced);
    let own_name = me.as_ref().map(|me| me.principal.as_str()).filter(|name| !name.is_empty());
    match (admin.as_deref(), own_name) {
        (Some(name), _) if !may_administer => confirm_admin(context, name, password).await,
        (Some(name), own) if own != Some(name) => add_admin(context, name, password).await,
        _ if me.as_ref().is_some_and(|me| me.enforced) => Ok(()),
        (_, Some(own)) => {
            if me.as_ref().is_none_or(|me| !me.admin) {
                match prepare_admin(context, own, |_| true).await? {
                    (Some(_), roles) => access.change_roles(own, &roles, &[]).await?,
                    (None, roles) => access.add_user(own, None, &roles).await?,
                }
            }
            Ok(access.enforce(true).await?)
        }
        (_, None) => Err(Failure::usage("you aren't logged in, so you would lock yourself out")
            .next("name the admin to log in as: `ringfence access on --admin NAME`")),
    }
}

/// Returns this user if it exists, and the roles that it needs to be an admin. Creates those roles.
///
/// A user with other roles may be somebody else of the same name. So it becomes an admin only if
/// the caller proves to be that user, which `is_proven` says.
async fn prepare_admin(
    context: &Context,
    name: &str,
    is_proven: fn(&User) -> bool,
) -> Result<(Option<User>, Vec<String>), Failure> {
    const STEP: &str = "choose another name for the admin, or give it a role of your own first: `ringfence role put \
                        ROLE --read '*' --write '*' --lock '*' --admin`, and `ringfence user add NAME --role ROLE`";
    let (access, everything) = (context.client.access(), Rule { keys: Keys::Prefix("".into()), rights: Rights::ALL });
    let known = access.show().await?;
    let user = known.users.iter().find(|user| user.name == name).cloned();
    if user.is_some() && access.can(name, everything.rights, everything.keys.clone()).await? {
        return Ok((user, Vec::new()));
    }
    let (role, roles) = (Role { name: ADMIN.to_owned(), rules: vec![everything] }, vec![ADMIN.to_owned()]);
    let may_be_another = user.as_ref().is_some_and(|user| !user.roles.is_empty() && !is_proven(user));
    let admin = may_be_another.then(|| NewUser { name: name.to_owned(), roles: roles.clone() });
    refuse_taken(&known, std::slice::from_ref(&role), admin.as_slice(), STEP)?;
    if !known.roles.iter().any(|role| role.name == ADMIN) {
        access.put_role(role).await?;
    }
    Ok((user, roles))
}

/// Makes a user with a password an admin, logs in as that user, and enforces the rules.
async fn add_admin(context: &Context, name: &str, password: &PasswordArgs) -> Result<(), Failure> {
    let access = context.client.access();
    let (user, roles) = prepare_admin(context, name, |user| user.has_password).await?;
    let has_password = user.as_ref().is_some_and(|user| user.has_password);
    let secret = read_password(password, name, !has_password)?;
    match &user {
        None => access.add_user(name, Some(&secret), &roles).await?,
        Some(_) if has_password => {}
        Some(_) => access.set_password(name, Some(&secret)).await?,
    }
    // The login comes first, so that a wrong password makes nobody an admin.
    let token = access.login(name, &secret, Duration::ZERO).await?;
    if user.is_some() && !roles.is_empty() {
        access.change_roles(name, &roles, &[]).await?;
    }
    context.client_with(&token)?.access().enforce(true).await?;
    tokens::keep(&context.endpoints.0, &token).map_err(|error| Failure::io("the token can't be saved", &error))
}

/// Succeeds only if the rules are as `access on --admin` would leave them. A caller without rights
/// can change nothing, but a script may repeat that command.
async fn confirm_admin(context: &Context, name: &str, password: &PasswordArgs) -> Result<(), Failure> {
    let secret = read_password(password, name, false)?;
    let is_admin = match context.client.access().login(name, &secret, Duration::from_secs(60)).await {
        Ok(token) => context.client_with(&token)?.access().who_am_i().await?.admin,
        Err(error) if error.kind() == "UNIDENTIFIED" => false,
        Err(error) => return Err(error.into()),
    };
    if is_admin {
        return Ok(());
    }
    let message = format!("roles are on already, and {} isn't an admin with this password", escape(name.as_bytes()));
    Err(Failure::new(exit::REFUSED, "NO_ADMIN", message)
        .next("log in as an admin, or run this on a member's machine with --credentials DATA_DIR/.machine-token"))
}

/// Runs a `user` subcommand.
pub async fn user(context: &Context, command: UserCommand) -> Done {
    let access = context.client.access();
    let (name, done) = match command {
        UserCommand::List => return super::user_list::run(context).await,
        UserCommand::Add { name, roles, password, no_password } => {
            let secret = if no_password { None } else { Some(read_password(&password, &name, true)?) };
            access.add_user(&name, secret.as_deref(), &roles).await?;
            (name, "added")
        }
        UserCommand::Delete { name } => {
            access.delete_user(&name).await?;
            (name, "deleted")
        }
        UserCommand::Grant { name, roles } => {
            access.change_roles(&name, &roles, &[]).await?;
            (name, "granted")
        }
        UserCommand::Revoke { name, roles } => {
            access.change_roles(&name, &[], &roles).await?;
            (name, "revoked")
        }
        UserCommand::Password { name, no_password: true, .. } => {
            access.set_password(&name, None).await?;
            (name, "password changed")
        }
        UserCommand::Password { name, password, keep_old: true, .. } => {
            access.add_password(&name, &read_password(&password, &name, true)?).await?;
            (name, "password added")
        }
        UserCommand::Password { name, retire_old: true, .. } => {
            access.retire_old_password(&name).await?;
            (name, "old password retired")
        }
        UserCommand::Password { name, password, present_password_file: present, .. } => {
            change_password(context, &name, &password, present).await?;
            (name, "password changed")
        }
    };
    context.finish(|| Object::new().field("user", name.as_str()).field("done", done), || done.to_owned())
}

/// Changes a password. Admins don't need the current password. A user who enters the current
/// password stays logged in after the change.
async fn change_password(
    context: &Context,
    name: &str,
    password: &PasswordArgs,
    present: Option<PathBuf>,
) -> Result<(), Failure> {
    let access = context.client.access();
    let can_prove = present.is_some() || std::io::stdin().is_terminal();
    let me = match access.who_am_i().await {
        // The current password makes up for a token that the cluster refuses.
        Err(ringfence_client::Error::Refused { .. }) if can_prove => None,
        answer => Some(answer?),
    };
    let is_admin = me.as_ref().is_some_and(|me| me.admin || me.machine || !me.enforced);
    if present.is_none() && is_admin {
        return Ok(access.set_password(name, Some(&read_password(password, name, true)?)).await?);
    }
    let present = if !can_prove {
        return Err(Failure::usage("only admins can change a password without giving the current one")
            .next("name a file with it: --present-password-file"));
    } else {
        read_secret(present.as_deref(), &format!("Current password of {}", escape(name.as_bytes())))?
    };
    let new = read_password(password, name, true)?;
    access.change_password(name, &present, &new).await?;
    if me.is_some_and(|me| me.principal == name) && tokens::find(&context.endpoints.0).is_some() {
        let token = access.login(name, &new, Duration::ZERO).await?;
        tokens::keep(&context.endpoints.0, &token).map_err(|error| Failure::io("the token can't be saved", &error))?;
    }
    Ok(())
}

/// Runs a `role` subcommand.
pub async fn role(context: &Context, command: RoleCommand) -> Done {
    let access = context.client.access();
    let (name, done) = match command {
        RoleCommand::List => return roles::list(context).await,
        RoleCommand::Show { name } => return roles::show(context, &name).await,
        RoleCommand::Quota(args) => return roles::set_quotas(context, args).await,
        RoleCommand::Put { name, read, write, lock, admin } => {
            let rules =
                |keys: Vec<OsString>, rights| keys.into_iter().map(move |text| Rule { keys: keys_of(&text), rights });
            let mut all: Vec<Rule> = rules(read, rights_of(Verb::Read)).collect();
            all.extend(rules(write, rights_of(Verb::Write)));
            all.extend(rules(lock, rights_of(Verb::Lock)));
            all.extend(admin.then(|| Rule { keys: Keys::Prefix("".into()), rights: rights_of(Verb::Admin) }));
            access.put_role(Role { name: name.clone(), rules: all }).await?;
            (name, "put")
        }
        RoleCommand::Delete { name } => {
            access.delete_role(&name).await?;
            (name, "deleted")
        }
    };
    context.finish(|| Object::new().field("role", name.as_str()).field("done", done), || done.to_owned())
}

/// Parses a key, or a prefix with a trailing `*` such as `app/*`.
fn keys_of(text: &OsStr) -> Keys {
    let bytes = text.as_bytes();
    match bytes.strip_suffix(b"*") {
        Some(prefix) => Keys::Prefix(prefix.to_vec().into()),
        None => Keys::One(bytes.to_vec().into()),
    }
}

fn rights_of(verb: Verb) -> Rights {
    Rights {
        read: verb == Verb::Read,
        write: verb == Verb::Write,
        lock: verb == Verb::Lock,
        admin: verb == Verb::Admin,
    }
}

/// Logs in. With `--renew`, keeps running and replaces the token before it expires, and when the
/// cluster refuses it.
pub async fn login(context: &Context, args: LoginArgs) -> Done {
    if !args.renew {
        return log_in(context, &args).await.map(|_| exit::DONE);
    }
    // A mistake ends the first login, but an outage doesn't: the cluster may still be starting.
    let mut text = loop {
        match log_in(context, &args).await {
            Err(failure) if is_outage(&failure) => context.output.warn(&format!("no token yet: {}", failure.message)),
            first => break first?,
        }
        tokio::time::sleep(Duration::from_secs(1)).await;
    };
    loop {
        let Some(current) = Token::read(&text) else {
            return Err(Failure::new(exit::INTERNAL, "PROTOCOL", "the token has no expiry time"));
        };
        let life = current.left();
        // Tokens expire by the wall clock, but timers pause while the machine is suspended. So the
        // loop polls the clock instead of sleeping once.
        let poll_period = (life / 20).clamp(RENEWAL_POLL_MIN, RENEWAL_POLL_MAX);
        let access = context.with_token(&text)?.with_deadline(poll_period).access();
        while current.left() > life / 3 {
            tokio::time::sleep(poll_period).await;
            if access.who_am_i().await.is_err_and(|error| error.kind() == "UNIDENTIFIED") {
                break;
            }
        }
        text = loop {
            let failure = match log_in(context, &args).await {
                Ok(next) => break next,
                Err(failure) => failure,
            };
            context.output.warn(&format!("no new token yet: {}", failure.message));
            tokio::time::sleep(if is_outage(&failure) { poll_period } else { poll_period * REFUSAL_POLLS }).await;
        };
    }
}

fn is_outage(failure: &Failure) -> bool {
    matches!(failure.reason.as_str(), "UNAVAILABLE" | "TIMEOUT")
}

/// Logs in, saves or prints the token, and returns it.
async fn log_in(context: &Context, args: &LoginArgs) -> Result<String, Failure> {
    let secret = read_password(&args.password, &args.name, false)?;
    let text = context.client.access().login(&args.name, &secret, args.life).await?;
    let until = Token::read(&text).map(|token| token.until_wall_ms);
    match &args.out {
        Some(out) if out == Path::new("-") => {
            context.output.either(
                || Object::new().field("token", text.as_str()).field("until_wall_ms", until),
                || text.clone(),
            )?;
            return Ok(text);
        }
        Some(out) => tokens::write(out, &text),
        None => tokens::keep(&context.endpoints.0, &text),
    }
    .map_err(|error| Failure::io("the token can't be saved", &error))?;
    let name = args.name.as_str();
    context.output.either(
        || Object::new().field("user", name).field("until_wall_ms", until),
        || format!("logged in as {}{}", escape(name.as_bytes()), until_words(until)),
    )?;
    Ok(text)
}

fn until_words(until_wall_ms: Option<u64>) -> String {
    until_wall_ms.map_or_else(String::new, |until| format!(", until {}", wall_time(until)))
}

/// Shows the current user and its roles.
pub async fn who_am_i(context: &Context) -> Done {
    let me = context.client.access().who_am_i().await?;
    let until = context.login.token().filter(|token| token.user == me.principal).map(|token| token.until_wall_ms);
    let object = || {
        Object::new()
            .field("principal", me.principal.as_str())
            .field("roles", me.roles.clone())
            .field("admin", me.admin)
            .field("machine", me.machine)
            .field("enforced", me.enforced)
            .field("until_wall_ms", until)
    };
    context.finish(object, || format!("{}{}", who_line(&me), until_words(until)))
}

fn who_line(me: &WhoAmI) -> String {
    let name = match me.principal.as_str() {
        _ if me.machine => "the machine's token: you may do everything through this member".to_owned(),
        "" => "the anonymous user".to_owned(),
        name => escape(name.as_bytes()),
    };
    let roles =
        if me.roles.is_empty() { String::new() } else { format!(", with {}", escape(me.roles.join(", ").as_bytes())) };
    let rules = if me.enforced { "" } else { " (roles are not enforced)" };
    format!("{name}{roles}{rules}")
}

/// Checks whether a user has a permission.
pub async fn can(context: &Context, args: CanArgs) -> Done {
    let keys = keys_of(args.key.as_deref().unwrap_or(OsStr::new("*")));
    let allowed = context.client.access().can(&args.who, rights_of(args.verb), keys).await?;
    context
        .output
        .either(|| Object::new().field("allowed", allowed), || if allowed { "yes" } else { "no" }.to_owned())?;
    Ok(if allowed { exit::DONE } else { exit::NO })
}

/// Reads the password from the password file, standard input or a prompt. With `new`, the prompt
/// asks twice.
pub fn read_password(args: &PasswordArgs, name: &str, new: bool) -> Result<String, Failure> {
    let file = args.password_file.as_deref();
    let password = read_secret(file, &format!("Password of {}", escape(name.as_bytes())))?;
    let is_typed = file.is_none() && std::io::stdin().is_terminal();
    if new && is_typed && ask("Once more")? != password {
        return Err(Failure::usage("the two passwords differ").next("run the command again"));
    }
    Ok(password)
}

fn read_secret(file: Option<&Path>, prompt: &str) -> Result<String, Failure> {
    let password = match file {
        None if std::io::stdin().is_terminal() => ask(prompt)?,
        file => {
            let path = file.unwrap_or(Path::new("-"));
            let bytes = ringfence_input::read(path, PASSWORD_BYTES_MAX);
            let bytes = bytes.map_err(|error| Failure::io(&path.display().to_string(), &error))?;
            ringfence_input::text(&bytes).map_err(|error| Failure::usage(format!("the password {error}")))?
        }
    };
    // Strip the newline that editors add at the end of a file.
    match password.trim_end_matches(['\n', '\r']) {
        "" => Err(Failure::usage("no password was given").next("name a file with --password-file, or type it")),
        password => Ok(password.to_owned()),
    }
}

fn ask(prompt: &str) -> Result<String, Failure> {
    rpassword::prompt_password(format!("{prompt}: "))
        .map_err(|error| Failure::io("can't prompt for the password", &error))
}
