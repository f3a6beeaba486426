//! Users take turns within a lane, so that one user's write doesn't wait behind thousands of writes
//! from another user.
//!
//! Each user has a sub-queue, called a *line*, in which groups keep their order. Anonymous callers
//! share one line.

use std::collections::{BTreeMap, VecDeque, btree_map};

use crate::proposer::group::{Group, Origin, Size};

/// When an entry is filled, a user is skipped if that user's next group doesn't fit. After this
/// many skips, the entry is sent as it is.
const PASSED_MAX: usize = 16;

#[derive(Default)]
pub struct Turns {
    /// The sub-queue ("line") of each origin. No line is empty.
    lines: BTreeMap<Origin, Line>,
    /// The origins that have a line, in round-robin order.
    order: VecDeque<Origin>,
    /// An emptied line's allocation, kept for reuse. Usually only one line exists at a time.
    spare: VecDeque<Group>,
    pub size: Size,
}

#[derive(Default)]
struct Line {
    groups: VecDeque<Group>,
    size: Size,
}

impl Turns {
    pub fn is_empty(&self) -> bool {
        self.lines.is_empty()
    }

    /// Iterates over all groups, one user after another.
    pub fn iter(&self) -> impl Iterator<Item = &Group> {
        self.lines.values().flat_map(|line| &line.groups)
    }

    /// Puts a group at the end of its user's line.
    pub fn push_back(&mut self, group: Group) {
        self.line(&group).groups.push_back(group);
    }

    /// Puts a group before the younger ones of its line, and gives that line the next turn.
    pub fn push_front(&mut self, group: Group) {
        let origin = group.origin.clone();
        let groups = &mut self.line(&group).groups;
        groups.insert(groups.iter().take_while(|other| other.arrived < group.arrived).count(), group);
        if self.order.front() != Some(&origin) {
            self.order.retain(|other| *other != origin);
            self.order.push_front(origin);
        }
    }

    /// Returns the line for this group, creating it if necessary, and adds the group's size to the
    /// totals.
    fn line(&mut self, group: &Group) -> &mut Line {
        let line = match self.lines.entry(group.origin.clone()) {
            btree_map::Entry::Occupied(line) => line.into_mut(),
            btree_map::Entry::Vacant(place) => {
                self.order.push_back(place.key().clone());
                place.insert(Line { groups: std::mem::take(&mut self.spare), size: Size::default() })
            }
        };
        self.size = self.size + group.size();
        line.size = line.size + group.size();
        line
    }

    /// Takes groups up to the size `most`, one from each line in turn. Takes at least one group
    /// unless the queue is empty.
    pub fn take(&mut self, most: Size) -> Vec<Group> {
        let (mut taken, mut size) = (Vec::new(), Size::default());
        let mut passed = Vec::new();
        while let Some(origin) = self.order.pop_front() {
            let Some(line) = self.lines.get_mut(&origin) else { continue };
            let next = line.groups.pop_front_if(|next| taken.is_empty() || (size + next.size()).is_within(most));
            let Some(group) = next else {
                passed.push(origin);
                if passed.len() == PASSED_MAX {
                    break;
                }
                continue;
            };
            size = size + group.size();
            self.size = self.size - group.size();
            line.size = line.size - group.size();
            taken.push(group);
            if !line.groups.is_empty() {
                self.order.push_back(origin);
            } else if let Some(line) = self.lines.remove(&origin) {
                self.spare = line.groups;
            }
        }
        passed.into_iter().rev().for_each(|origin| self.order.push_front(origin));
        taken
    }

    /// Frees space for `group` by evicting the newest group of the user with the most queued
    /// writes. Evicts nothing, and returns `None`, if the evicted user would then have less in the
    /// queue than the sender of `group`.
    pub fn evict_for(&mut self, group: &Group, budget: Size) -> Option<Group> {
        let own = self.lines.get(&group.origin).map_or(Size::default(), |line| line.size) + group.size();
        let principals = self.lines.iter_mut().filter(|(origin, _)| **origin != Origin::Members);
        let (_, longest) = principals.max_by_key(|(_, line)| line.size.share_of(budget))?;
        let last =
            longest.groups.pop_back_if(|last| (longest.size - last.size()).share_of(budget) >= own.share_of(budget))?;
        longest.size = longest.size - last.size();
        self.size = self.size - last.size();
        Some(last)
    }

    /// Removes and returns the groups that match, one user after another.
    pub fn take_where(&mut self, matches: impl Fn(&Group) -> bool) -> Vec<Group> {
        let mut out = Vec::new();
        for line in self.lines.values_mut() {
            let (gone, stay): (VecDeque<_>, VecDeque<_>) =
                std::mem::take(&mut line.groups).into_iter().partition(&matches);
            line.groups = stay;
            for group in gone {
                line.size = line.size - group.size();
                self.size = self.size - group.size();
                out.push(group);
            }
        }
        self.lines.retain(|_, line| !line.groups.is_empty());
        self.order.retain(|origin| self.lines.contains_key(origin));
        out
    }
}
