//! What happens to one group at one moment, and what comes of it.

use std::collections::BTreeSet;

use base::Now;

use super::{Action, MemberIds, Ticket};
use crate::{GroupError, GroupRecord, GroupsReply, Join, Settings};

pub(super) struct Turn<'a> {
    pub now: Now,
    pub settings: &'a Settings,
    /// The group as the tables have it.
    pub applied: Option<&'a GroupRecord>,
    pub answers: &'a mut Answers,
    pub member_ids: &'a mut MemberIds,
    /// What has to be in the log before anything else happens to the group.
    pub write: Option<Write>,
}

#[derive(Debug)]
pub(super) struct Write {
    pub record: GroupRecord,
    pub then: Then,
}

/// How a group goes on once its record is written.
#[derive(Debug)]
pub(super) enum Then {
    /// The members get the assignments that are in the record.
    Assign,
    /// It has no members any more. Whoever was the last to leave is told so.
    Empty {
        left: Option<(Ticket, GroupsReply)>,
    },
    Replace(Box<Replacement>),
}

/// A static member is back under another member id.
#[derive(Debug)]
pub(super) struct Replacement {
    pub old: String,
    pub new: String,
    pub join: Join,
    pub ticket: Ticket,
}

/// Sees to it that each ticket gets one answer.
#[derive(Debug, Default)]
pub(super) struct Answers {
    pub open: BTreeSet<Ticket>,
    pub actions: Vec<Action>,
}

impl Answers {
    pub fn send(&mut self, ticket: Ticket, reply: GroupsReply) {
        let open = self.open.remove(&ticket);
        debug_assert!(open, "{ticket:?} has been answered before");
        if open {
            self.actions.push(Action::Answer(ticket, reply));
        }
    }

    pub fn refuse(&mut self, ticket: Ticket, error: GroupError) {
        self.send(ticket, GroupsReply::Refused(error));
    }
}
