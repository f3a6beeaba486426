//! Decides whether the work's error ends only its term, or the campaign.
//!
//! The client recognises its own errors by their texts. Their type is often out of reach: both a
//! boxed `anyhow::Error` and thiserror's `transparent` hide it from `downcast_ref` and `source`.

use std::fmt;

use crate::{
    call::{Error, Token},
    recipes::{held::Panic, queue::CONTENDED},
    session::Loss,
};

/// Any error of a leader's work. `?` converts other errors to it, also those of `anyhow`.
pub type WorkError = Box<dyn std::error::Error + Send + Sync>;

/// Why a campaign has failed. Its text includes that of the error that it holds, so its `source` is
/// that error's source.
#[derive(Debug)]
#[non_exhaustive]
pub enum CampaignError {
    /// The candidate's name, TTL or value is invalid, or it lacks a right.
    Refused(Error),
    /// The work has failed with this error.
    Work(WorkError),
    /// The work has panicked with this message.
    Panicked(String),
}

impl fmt::Display for CampaignError {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Refused(error) => write!(formatter, "the candidate was refused: {error}"),
            Self::Work(error) => write!(formatter, "the leader's work failed: {error}"),
            Self::Panicked(message) => write!(formatter, "the leader's work panicked: {message}"),
        }
    }
}

impl std::error::Error for CampaignError {
    fn source(&self) -> Option<&(dyn std::error::Error + 'static)> {
        match self {
            Self::Work(error) => error.source(),
            Self::Refused(_) | Self::Panicked(_) => None,
        }
    }
}

/// How a term's work has failed. `E` is its own error type.
pub(super) enum Failure<E> {
    Work(E),
    /// This loss has dropped the work while it saved its state.
    Unsaved(Error),
    Panic(Panic),
}

/// An error of the client that a new term may not have.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Setback {
    Outage,
    /// The claim with this token, or the session with this id, has ended.
    Loss(String),
}

/// A refused login or certificate counts too, because both get renewed.
const OUTAGES: [&str; 6] = [
    "the cluster is not available, try again later",
    "it is not known whether the write was done",
    "and its answer was too large to be kept",
    "out of time, try again or allow more time",
    "refused, UNIDENTIFIED: ",
    "can't establish a trusted connection",
];
const LOSSES: [Loss; 6] = [Loss::Lapsed, Loss::Expired, Loss::Closed, Loss::Revoked, Loss::HeldTooLong, Loss::Idle];

impl CampaignError {
    pub(super) fn panicked(panic: Panic) -> Self {
        let text = panic.downcast_ref::<String>().map(String::as_str).or_else(|| panic.downcast_ref().copied());
        Self::Panicked(text.unwrap_or("it has no message").to_owned())
    }

    /// Looks for one of the client's own errors among the causes.
    pub(super) fn setback(&self) -> Option<Setback> {
        self.texts().find_map(|text| setback_in(&text))
    }

    /// Whether the work has only passed on the notice of this term's hand-over.
    pub(super) fn is_notice(&self, token: Token) -> bool {
        let notice = Error::HandedOver { token }.to_string();
        self.texts().any(|text| text.contains(&notice))
    }

    /// The error's text, followed by those of its causes.
    pub(super) fn with_causes(&self) -> String {
        let append = |all: String, text: String| if all.contains(&text) { all } else { format!("{all}: {text}") };
        self.texts().fold(self.to_string(), append)
    }

    /// The texts of the work's error and of its causes.
    fn texts(&self) -> impl Iterator<Item = String> {
        let first = if let Self::Work(error) = self { Some(&**error as &dyn std::error::Error) } else { None };
        std::iter::successors(first, |&error| error.source()).map(ToString::to_string)
    }
}

fn setback_in(text: &str) -> Option<Setback> {
    if OUTAGES.iter().any(|outage| text.contains(outage)) {
        return (!text.contains(CONTENDED)).then_some(Setback::Outage);
    }
    let word_between = |before: &str, after: &str| {
        let mut words = text.split(before).skip(1).filter_map(|rest| rest.split_once(' '));
        words.find(|(_, rest)| rest.starts_with(after)).map(|(word, _)| word)
    };
    let session = || word_between("session ", "is over").filter(|id| id.len() == 16);
    match word_between("the claim with token ", "is ").or_else(session) {
        // Neither a waiter nor a bare `Loss` has a token, so two such losses aren't the same.
        Some("0") => Some(Setback::Outage),
        Some(lost) => Some(Setback::Loss(lost.to_owned())),
        None => LOSSES.iter().any(|loss| text.contains(&loss.to_string())).then_some(Setback::Outage),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::recipes::queue::contended;

    #[derive(Debug, thiserror::Error)]
    enum Wrapped {
        #[error(transparent)]
        Hidden(Error),
        #[error("the report failed")]
        Cause(#[source] Error),
    }

    #[test]
    fn outages_and_losses_are_recognised_however_the_application_wraps_them() {
        let message = || "why".to_owned();
        let refused = |reason: &str| Error::Refused { reason: reason.into(), message: message(), metadata: [].into() };
        let loss = |id: &str| Some(Setback::Loss(id.to_owned()));
        for (error, expected) in [
            (Error::Unavailable { message: message() }, Some(Setback::Outage)),
            (Error::Unknown { message: message() }, Some(Setback::Outage)),
            (Error::Timeout { message: message() }, Some(Setback::Outage)),
            (Error::AnswerLost { revision: 1, succeeded: true }, Some(Setback::Outage)),
            (Error::NotHeld { token: 0, message: message() }, Some(Setback::Outage)),
            (Error::NotHeld { token: 7, message: message() }, loss("7")),
            (Error::HandedOver { token: 7 }, loss("7")),
            (Error::SessionLost { session: 255 }, loss("00000000000000ff")),
            (Error::Untrusted { message: message() }, Some(Setback::Outage)),
            (refused("UNIDENTIFIED"), Some(Setback::Outage)),
            (refused("FORBIDDEN"), None),
            (contended(b"l"), None),
            (Error::LockHeld { message: message() }, None),
            (Error::InvalidArgument { message: "the session limit is over 9".to_owned() }, None),
        ] {
            for wrapped in [error.clone().into(), Wrapped::Hidden(error.clone()).into(), Wrapped::Cause(error).into()] {
                let failure = CampaignError::Work(wrapped);
                assert_eq!(failure.setback(), expected, "{failure:?}");
            }
        }
    }
}
