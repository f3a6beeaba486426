use std::time::Duration;

use super::*;

fn parse(line: &str) -> Result<Cli, clap::error::ErrorKind> {
    Cli::read(line.split(' ')).map_err(|error| error.kind())
}

#[test]
fn clap_accepts_the_command_definitions() {
    Cli::command().debug_assert();
}

#[test]
fn every_command_explains_itself_with_examples() {
    fn check(command: &clap::Command, path: &str) {
        for child in command.get_subcommands().filter(|child| !child.is_hide_set() && child.get_name() != "help") {
            let path = format!("{path} {}", child.get_name());
            assert!(child.get_about().is_some(), "{path} has no help");
            if child.has_subcommands() {
                check(child, &path);
            } else if child.get_name() != "exit-codes" {
                let examples = child.get_after_help().map(ToString::to_string).unwrap_or_default();
                assert!(examples.contains("Examples:\n"), "{path} has no examples");
                assert!(
                    examples.contains(path.trim_start_matches("ringfence ")),
                    "the examples of {path} don't use it"
                );
            }
        }
    }
    check(&Cli::command(), "ringfence");
}

#[test]
fn global_options_are_accepted_anywhere_before_the_child_command() {
    let cli = parse("ringfence --json lock run nightly --ttl 5s --endpoints a:1,b:2 --wait 1m30s -- sh -c --json")
        .expect("parses");
    assert!(cli.global.json);
    assert_eq!(cli.global.endpoints.0, ["http://a:1", "http://b:2"]);
    let Command::Lock(lock::LockCommand::Run(run)) = cli.command else { panic!("is lock run") };
    assert_eq!((run.hold.lease.ttl, run.hold.wait), (Duration::from_secs(5), Some(Duration::from_secs(90))));
    assert_eq!(run.run.command, ["sh", "-c", "--json"]);
}

#[test]
fn a_negative_number_is_a_value() {
    let lines = [
        "kv put offset -1",
        "kv put offset -1 --json",
        "kv put offset -0.5",
        "kv put offset -.5 --json",
        "kv put --json offset -1e-3",
        "elect run x --value -1E+3 -- true",
        "kv get -1",
        "elect run x --value -1 -- true",
        "upstream x open --reason -1",
    ];
    for line in lines {
        let parsed = format!("{:?}", parse(&format!("ringfence {line}")).expect(line).command);
        assert!(parsed.contains("\"-"), "{parsed}");
    }
    assert!(parse("ringfence kv put -.5 --frob").is_err());
}

#[test]
fn member_ids_are_parsed_like_other_numbers() {
    for command in ["add --client a:1 --peer a:2", "promote", "remove", "transfer-leader"] {
        assert!(parse(&format!("ringfence cluster {command} \"4\"")).is_ok(), "{command}");
        let line = format!("ringfence cluster {command} node4");
        let error = Cli::try_parse_from(line.split(' ')).expect_err(&line).to_string();
        assert!(error.contains("a whole number in plain digits"), "{error}");
    }
}

#[test]
fn conflicting_or_invalid_arguments_are_refused() {
    use clap::error::ErrorKind::{
        ArgumentConflict, InvalidSubcommand, InvalidValue, MissingRequiredArgument, UnknownArgument, ValueValidation,
    };
    let cases = [
        ("ringfence lock run x", MissingRequiredArgument),
        ("ringfence lock run x --shared --permits 3 -- true", ArgumentConflict),
        ("ringfence lock run x --permits 0 -- true", ValueValidation),
        ("ringfence lock run x --ttl 10x -- true", ValueValidation),
        ("ringfence lock run x --wait -- true", InvalidValue),
        ("ringfence --timeout 0 lock list", ValueValidation),
        ("ringfence lock validate x -5", ValueValidation),
        ("ringfence lock acquire x --detach --stdin", ArgumentConflict),
        ("ringfence lock try x --detach --max-hold 1m", ArgumentConflict),
        ("ringfence once x --max-hold 0 -- true", ValueValidation),
        ("ringfence elect run x --value a --priority 65536 -- true", ValueValidation),
        ("ringfence elect run x --value a --yield-after 1s -- true", MissingRequiredArgument),
        ("ringfence fence sql oracle", InvalidValue),
        ("ringfence elect run x -- true", MissingRequiredArgument),
        ("ringfence elect proclaim x --session 1f", MissingRequiredArgument),
        ("ringfence watch x --from 0", ValueValidation),
        ("ringfence watch x --from 1 --snapshot", ArgumentConflict),
        ("ringfence kv put k v --holds lock", ValueValidation),
        ("ringfence kv put k v --session zz", ValueValidation),
        ("ringfence kv list --to m", MissingRequiredArgument),
        ("ringfence kv list a --from b", ArgumentConflict),
        ("ringfence kv txn --file f --if exists(k)", ArgumentConflict),
        ("ringfence --endpoints db1 kv get k", ValueValidation),
        ("ringfence kv drop k", InvalidSubcommand),
        ("ringfence kv get k --frob", UnknownArgument),
        ("ringfence cluster add 0 --client a:1 --peer a:2", ValueValidation),
    ];
    for (line, wanted) in cases {
        assert_eq!(parse(line).err(), Some(wanted), "{line}");
    }
}
