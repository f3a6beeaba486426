//! Parses the command line.

use clap::{Parser, builder::RangedU64ValueParser, value_parser};

/// The default number of failovers.
const TIMES: usize = 30;
const TIMES_MAX: u64 = 10_000;
const MINUTES_MAX: u64 = 7 * 24 * 60;

/// How the cluster loses its leader.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum How {
    Killed,
    Stopped,
    CutOff,
    Frozen,
}

#[derive(Clone, Debug, Parser)]
#[command(args_override_self = true)]
pub struct Arguments {
    #[arg(long, group = "way")]
    stop: bool,
    #[arg(long, group = "way")]
    partition: bool,
    #[arg(long, group = "way")]
    freeze: bool,
    /// A lock's holder dies together with the killed leader.
    #[arg(long, group = "way")]
    pub holder: bool,
    #[arg(default_value_t = TIMES, value_parser = RangedU64ValueParser::<usize>::new().range(1..=TIMES_MAX))]
    pub times: usize,
    #[arg(long)]
    pub tight: bool,
    #[arg(long)]
    pub json: bool,
    /// Observe each failover for half as long.
    #[arg(long)]
    pub brief: bool,
    /// If set, run a full load without faults for this many minutes, instead of measuring
    /// failovers.
    #[arg(long, group = "way", value_parser = value_parser!(u64).range(1..=MINUTES_MAX))]
    pub undisturbed: Option<u64>,
    /// The run's name, which is part of the names of its networks.
    #[arg(long, default_value_t = format!("{:x}", std::process::id()))]
    pub name: String,
    /// Only clean up after the run with this name.
    #[arg(long)]
    pub clean: bool,
}

impl Arguments {
    pub fn how(&self) -> How {
        match (self.stop, self.partition, self.freeze) {
            (true, _, _) => How::Stopped,
            (_, true, _) => How::CutOff,
            (_, _, true) => How::Frozen,
            _ => How::Killed,
        }
    }

    /// The name of this scenario in the JSON output.
    pub fn settings(&self) -> &'static str {
        match (self.how(), self.tight) {
            (How::Killed, false) if self.holder => "holder",
            (How::Killed, true) if self.holder => "holder, tight",
            (How::Killed, false) => "default",
            (How::Killed, true) => "tight",
            (How::Stopped, false) => "asked to stop",
            (How::Stopped, true) => "asked to stop, tight",
            (How::CutOff, false) => "partition",
            (How::CutOff, true) => "partition, tight",
            (How::Frozen, false) => "frozen",
            (How::Frozen, true) => "frozen, tight",
        }
    }
}
