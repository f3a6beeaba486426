//! Parses arguments that many commands share, such as options and times.

use bytes::Bytes;
use ringfence_service::proposer::wall_ms;

use crate::{
    limits::DEADLINE_AHEAD_MS_MAX,
    numbers,
    overlay::Overlay,
    reply::{Error, NOT_AN_INTEGER},
};

pub fn integer(text: &[u8]) -> Result<i64, Error> {
    numbers::integer(text).ok_or(NOT_AN_INTEGER)
}

/// Returns an argument in upper case, to match it against option names. The result is truncated to
/// 32 bytes, since no option is that long.
pub fn option(text: &[u8]) -> Vec<u8> {
    text[..text.len().min(32)].to_ascii_uppercase()
}

pub fn pairs<'a>(command: &str, arguments: &'a [Bytes]) -> Result<&'a [[Bytes; 2]], Error> {
    match arguments.as_chunks() {
        (pairs, []) => Ok(pairs),
        _ => Err(Error::arity(command)),
    }
}

/// How a command gives a time: in seconds or milliseconds, and relative or absolute.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Time {
    Seconds,
    Ms,
    AtSeconds,
    AtMs,
}

impl Time {
    pub fn of_option(option: &[u8]) -> Option<Self> {
        match option {
            b"EX" => Some(Self::Seconds),
            b"PX" => Some(Self::Ms),
            b"EXAT" => Some(Self::AtSeconds),
            b"PXAT" => Some(Self::AtMs),
            _ => None,
        }
    }

    pub fn unit_ms(self) -> i64 {
        if matches!(self, Self::Seconds | Self::AtSeconds) { 1000 } else { 1 }
    }

    pub fn is_absolute(self) -> bool {
        matches!(self, Self::AtSeconds | Self::AtMs)
    }

    /// Returns the milliseconds from now to this time, which may be in the past. An absolute time
    /// is by the state's clock, as `TIME` gives it, or a date by this member's wall clock.
    pub fn ttl_ms(self, overlay: &mut Overlay<'_>, command: &str, text: &[u8]) -> Result<i64, Error> {
        let given_ms = integer(text)?.checked_mul(self.unit_ms()).ok_or_else(|| invalid(command))?;
        if !self.is_absolute() {
            return Ok(given_ms);
        }
        let is_date = given_ms.saturating_sub(overlay.stats().clock_ms.cast_signed()) > DEADLINE_AHEAD_MS_MAX;
        Ok(given_ms.saturating_sub(if is_date { wall_ms().cast_signed() } else { overlay.clock_ms() }))
    }

    /// Returns [`Self::ttl_ms`], but fails if the argument isn't positive, as some commands
    /// require.
    pub fn positive_ttl_ms(self, overlay: &mut Overlay<'_>, command: &str, text: &[u8]) -> Result<i64, Error> {
        if integer(text)? > 0 { self.ttl_ms(overlay, command, text) } else { Err(invalid(command)) }
    }
}

fn invalid(command: &str) -> Error {
    Error::new(format!("ERR invalid expire time in '{command}' command"))
}
