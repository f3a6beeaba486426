//! A caller's statement for the lock history, on why it ends a claim or a session.

/// A holder's cause is a word or a few. The rest is cut off.
const CAUSE_BYTES_MAX: usize = 64;

/// Why a request ends a claim or a session.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Remark<T = String> {
    /// The holder has lost its lock by its own judgement, for this cause.
    GaveUp(T),
    /// An operator closes another client's session, for this reason. It may be empty.
    Forced(T),
    /// The holder had to stop these programs after its command had ended.
    Stopped(T),
}

impl Remark {
    /// Reads a holder's cause from a header. Accepts any bytes, because a close must not fail over
    /// its remark. A blank value says nothing.
    pub fn gave_up(value: &[u8]) -> Option<Self> {
        printable(value).map(|cause| Self::GaveUp(cause.to_ascii_lowercase()))
    }

    /// Like [`Remark::gave_up`], for the names of stopped programs.
    pub fn stopped(value: &[u8]) -> Option<Self> {
        printable(value).map(Self::Stopped)
    }

    /// Returns the remark's words, whatever its kind.
    pub fn text(&self) -> &str {
        let (Self::GaveUp(text) | Self::Forced(text) | Self::Stopped(text)) = self;
        text
    }

    /// Borrows the text.
    pub fn as_deref(&self) -> Remark<&str> {
        match self {
            Self::GaveUp(cause) => Remark::GaveUp(cause),
            Self::Forced(reason) => Remark::Forced(reason),
            Self::Stopped(names) => Remark::Stopped(names),
        }
    }
}

fn printable(value: &[u8]) -> Option<String> {
    let letter = |byte: &u8| if matches!(byte, b' '..=b'~') { char::from(*byte) } else { '?' };
    let text: String = value.trim_ascii().iter().take(CAUSE_BYTES_MAX).map(letter).collect();
    (!text.is_empty()).then_some(text)
}
