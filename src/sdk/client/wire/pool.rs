//! The members that one runtime of a client has connections to.

use std::{collections::BTreeMap, sync::Arc};

use parking_lot::Mutex;

use super::{address::Address, dial::Dialer, member::Member};

#[derive(Debug, Default)]
pub(crate) struct Pool {
    members: Mutex<BTreeMap<Address, Arc<Member>>>,
}

impl Pool {
    /// Returns the connections to the member at this address. Must be called within the runtime.
    pub(crate) fn member(&self, address: &Address, dialer: &Dialer) -> Arc<Member> {
        let mut members = self.members.lock();
        if let Some(member) = members.get(address) {
            return member.clone();
        }
        let member = Arc::new(Member::new(address.clone(), dialer.clone()));
        members.insert(address.clone(), member.clone());
        member
    }

    pub(crate) fn is_proxied(&self, address: &Address) -> bool {
        self.members.lock().get(address).is_some_and(|member| member.is_proxied())
    }

    /// Drops the connections to members that aren't in `addresses`. Calls that are already open on
    /// those connections continue.
    pub(crate) fn keep_only(&self, addresses: &[Address]) {
        self.members.lock().retain(|address, _| addresses.contains(address));
    }
}
