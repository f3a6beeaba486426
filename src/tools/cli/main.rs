//! `ringfence`: coordination from the shell.
//!
//! Each folder is a *room*, and imports only from the rooms below it:
//!
//! | Room | Job |
//! |---|---|
//! | `commands` | Runs each command, in a file or folder of its name |
//! | `holding` | Asks for a claim, waits for its grant, and holds it |
//! | `args` | Parses the command line, and holds the help texts |
//!
//! `ringfence-cli-base` has the parts that the commands are built from: the client's `context`, the
//! `output` and the `child` command. `ringfence-extras-cli` has the commands of the extras.

mod args;
mod commands;
mod holding;
mod moment;

use std::path::Path;
use std::process::ExitCode;

use clap::CommandFactory;
use clap::error::ErrorKind;
use ringfence_cli_base::{child, cluster_status, context, options, output, owner, signals, tokens, values};

use crate::args::{Cli, Command};
use crate::context::{Context, Done};
use crate::output::{Object, Output};
use crate::output::{exit, failure::Failure};

fn main() -> ExitCode {
    let code = parse_and_run();
    child::guard::dismiss();
    output::stderr::flush();
    signals::pass_on_interrupt(code);
    ExitCode::from(code)
}

fn parse_and_run() -> u8 {
    if let Some(done) = run_internal_command() {
        return done.unwrap_or_else(|failure| {
            Output::new(false).failure(&failure);
            failure.code
        });
    }
    signals::unblock();
    let cli = match Cli::read(std::env::args_os()) {
        Ok(cli) => cli,
        Err(error) => return usage(&error),
    };
    let output = Output::new(cli.global.json);
    match run(cli) {
        Ok(code) => code,
        Err(failure) => {
            if !failure.is_closed_output() {
                output.failure(&failure);
            }
            failure.code
        }
    }
}

/// Runs the hidden subcommand with which `ringfence` has started this copy of itself, if any.
fn run_internal_command() -> Option<Done> {
    let mut arguments = std::env::args_os().skip(1);
    match arguments.next()?.to_str()? {
        child::become_command::VERB => Some(Err(child::become_command::run(arguments))),
        child::guard::VERB => Some(child::guard::run(arguments).map(|()| exit::DONE)),
        _ => None,
    }
}

fn run(cli: Cli) -> Done {
    let output = Output::new(cli.global.json);
    match &cli.command {
        Command::Completions { shell } => return completions(output, *shell),
        Command::ManPages { directory } => return man_pages(directory),
        Command::ExitCodes => return exit_codes(output),
        Command::Fence(command) => return commands::fence::run(output, command),
        _ => {}
    }
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build()
        .map_err(|error| Failure::io("the runtime can't be started", &error))?;
    let done = runtime.block_on(dispatch(cli));
    // Don't wait for background tasks: nothing needs their results any more.
    runtime.shutdown_background();
    done
}

async fn dispatch(cli: Cli) -> Done {
    // These commands must work while the cluster refuses the login in the variables.
    let logs_in_itself = match &cli.command {
        Command::Login(_) => true,
        Command::Access(args::access::AccessCommand::On { admin: Some(admin), .. }) => {
            std::env::var("RINGFENCE_USER").is_ok_and(|user| user == *admin)
        }
        _ => false,
    };
    let holds_claims = cli.command.holds_claims();
    let context = Context::new(&cli.global, !logs_in_itself, holds_claims)?;
    if !matches!(cli.command, Command::Login(_) | Command::Whoami) {
        context.login.warning().iter().for_each(|warning| context.output.warn(warning));
    }
    tokio::spawn(child::orphans::collect_always());
    let done = tokio::select! {
        biased;
        done = command(&context, cli.command) => done,
        code = signals::end_first_process(), if !holds_claims => Ok(code),
    };
    context.client.close_write_sessions().await;
    match done {
        Err(failure) => Err(context.explain(failure).await),
        done => done,
    }
}

async fn command(context: &Context, command: Command) -> Done {
    match command {
        Command::Kv(command) => commands::kv::run(context, command).await,
        Command::Watch(args) => commands::watch::run(context, args).await,
        Command::Lock(command) => commands::lock::run(context, command).await,
        Command::Once(args) => commands::once::run(context, args).await,
        Command::Monitor(command) => commands::monitor::run(context, command).await,
        Command::Elect(command) => commands::elect::run(context, command).await,
        Command::Session(command) => commands::session::run(context, command).await,
        Command::Cluster(command) => commands::cluster::run(context, command).await,
        Command::Access(command) => commands::access::run(context, command).await,
        Command::User(command) => commands::access::user(context, command).await,
        Command::Role(command) => commands::access::role(context, command).await,
        Command::Login(args) => commands::access::login(context, args).await,
        Command::Whoami => commands::access::who_am_i(context).await,
        Command::Can(args) => commands::access::can(context, args).await,
        Command::Backup(args) => commands::backup::run(context, args).await,
        Command::Zookeeper(command) => commands::zookeeper::run(context, command).await,
        Command::Import(command) => {
            // An import from etcd writes through etcd's API, and so past the client's fence.
            context.enclosing.require_held().await?;
            commands::import::run(context, command).await
        }
        Command::Bench(args) => commands::bench::run(context, args).await,
        Command::Extra(extra) => ringfence_extras_cli::run(context, extra).await,
        // These commands need no cluster, and were handled before the client was created.
        Command::Completions { .. } | Command::ManPages { .. } | Command::ExitCodes | Command::Fence(_) => {
            Ok(exit::DONE)
        }
    }
}

fn completions(output: Output, shell: clap_complete::Shell) -> Done {
    let mut script = Vec::new();
    clap_complete::generate(shell, &mut Cli::command(), "ringfence", &mut script);
    output.bytes(&script)?;
    Ok(exit::DONE)
}

fn man_pages(directory: &Path) -> Done {
    std::fs::create_dir_all(directory)
        .and_then(|()| clap_mangen::generate_to(Cli::command(), directory))
        .map_err(|error| Failure::io(&format!("can't write the man pages to {}", directory.display()), &error))?;
    Ok(exit::DONE)
}

fn exit_codes(output: Output) -> Done {
    if output.is_json() {
        for (code, meaning) in exit::TABLE {
            output.object(Object::new().field("code", *code).field("meaning", *meaning))?;
        }
    } else {
        output.bytes(exit::help().as_bytes())?;
    }
    Ok(exit::DONE)
}

/// Prints what is wrong with the command line, or the help that was asked for.
fn usage(error: &clap::Error) -> u8 {
    let before_command = std::env::args_os().skip(1).take_while(|argument| argument != "--");
    let arguments: Vec<String> = before_command.map(|argument| argument.to_string_lossy().into_owned()).collect();
    let negative = negative_value(&arguments).filter(|_| error.kind() == ErrorKind::UnknownArgument);
    let negative = negative.map(|message| Cli::command().error(ErrorKind::ValueValidation, message));
    let error = negative.as_ref().unwrap_or(error);
    let is_json = arguments.iter().any(|argument| argument == "--json");
    // Clap repeats an argument as it is, and `Output` escapes it.
    if error.use_stderr() && (is_json || arguments.iter().any(|argument| argument.contains(char::is_control))) {
        let failure = Failure::usage(one_line(&error.to_string()));
        Output::new(is_json).failure(&failure.next("`ringfence help` explains the commands"));
    } else {
        // If printing fails, there is nowhere to report it.
        let _ = error.print();
    }
    u8::try_from(error.exit_code()).unwrap_or(exit::USAGE)
}

/// Returns an error message for a negative value such as `--wait -1s`. Clap would report `-1s` as
/// an unknown flag, without naming the option.
fn negative_value(arguments: &[String]) -> Option<String> {
    let begins_with_digit = |text: &str| text.starts_with(|first: char| first.is_ascii_digit() || first == '.');
    arguments.windows(2).find_map(|pair| match pair {
        [option, value] if option.starts_with("--") && value.strip_prefix('-').is_some_and(begins_with_digit) => {
            Some(format!("invalid value '{value}' for '{option}': it can't be negative"))
        }
        _ => None,
    })
}

/// Returns the first paragraph of clap's message as one line, without the `error:` label.
fn one_line(message: &str) -> String {
    let paragraph = message.split("\n\n").next().unwrap_or_default();
    let words: Vec<&str> = paragraph.split_whitespace().collect();
    words.join(" ").trim_start_matches("error: ").to_owned()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_negative_value_is_reported_with_its_option() {
        let arguments = |line: &str| line.split(' ').map(str::to_owned).collect::<Vec<_>>();
        let message = negative_value(&arguments("lock run x --wait -1s")).expect("there is one");
        assert!(message.contains("'-1s' for '--wait'"), "{message}");
        assert_eq!(negative_value(&arguments("lock run x --wait 1s -x")), None);
    }

    #[test]
    fn a_usage_error_fits_on_one_line() {
        let error = Cli::read(["ringfence", "elect", "run", "n"]).expect_err("incomplete");
        let line = one_line(&error.to_string());
        assert_eq!(line, "the following required arguments were not provided: --value <V> <CMD>...");
    }
}
