//! The members that this client has connections to.

use std::{collections::BTreeMap, sync::Arc};

use parking_lot::Mutex;

use super::{address::Address, dial::Dialer, member::Member};

#[derive(Debug)]
pub(crate) struct Pool {
    dialer: Dialer,
    members: Mutex<BTreeMap<Address, Arc<Member>>>,
}

impl Pool {
    pub(crate) fn new(dialer: Dialer) -> Self {
        Self { dialer, members: Mutex::default() }
    }

    /// Parses an endpoint from the configuration or from a member list.
    pub(crate) fn address(&self, endpoint: &str) -> Result<Address, String> {
        Address::parse(endpoint, self.dialer.scheme())
    }

    /// Returns the connections to the member at this address. Must be called within the runtime.
    pub(crate) fn member(&self, address: &Address) -> Arc<Member> {
        let mut members = self.members.lock();
        if let Some(member) = members.get(address) {
            return member.clone();
        }
        let member = Arc::new(Member::new(address.clone(), self.dialer.clone()));
        members.insert(address.clone(), member.clone());
        member
    }

    /// Drops the connections to members that aren't in `addresses`. Calls that are already open on
    /// those connections continue.
    pub(crate) fn keep_only(&self, addresses: &[Address]) {
        self.members.lock().retain(|address, _| addresses.contains(address));
    }
}
