//! Chooses which failure to report when several attempts of a call have failed.

use super::verdict::Trouble;
use crate::wire::Address;

/// The failure that best explains why a call failed.
///
/// This is the latest failure, except that a failure to connect never replaces another member's
/// response. Each round tries unreachable members last, so their "no connection" would otherwise
/// hide a response that names the real problem.
#[derive(Debug, Default)]
pub(crate) struct Cause(Option<(Address, Trouble)>);

impl Cause {
    pub(crate) fn note(&mut self, address: &Address, trouble: &Trouble) {
        let says_more = |(other, kept): &(Address, Trouble)| other != address && !kept.unreached;
        if !(trouble.unreached && self.0.as_ref().is_some_and(says_more)) {
            self.0 = Some((address.clone(), trouble.clone()));
        }
    }

    /// The member and the message; `None` until an attempt has failed.
    pub(crate) fn get(&self) -> Option<(&Address, &str)> {
        self.0.as_ref().map(|(address, trouble)| (address, trouble.message.as_str()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_unreachable_member_does_not_hide_the_response_of_another() {
        let [a, b] = ["a:1", "b:1"].map(|name| Address::parse(name, "http").unwrap());
        let mut cause = Cause::default();
        let mut after = |address, trouble| {
            cause.note(address, &trouble);
            cause.get().unwrap().1.to_owned()
        };
        assert_eq!(after(&a, Trouble::unreached("a is down")), "a is down");
        assert_eq!(after(&b, Trouble::unreached("b is down")), "b is down");
        assert_eq!(after(&a, Trouble::member("a waits")), "a waits");
        assert_eq!(after(&b, Trouble::unreached("b is down")), "a waits");
        assert_eq!(after(&b, Trouble::member("b waits")), "b waits");
        assert_eq!(after(&b, Trouble::unreached("b is down")), "b is down");
    }
}
