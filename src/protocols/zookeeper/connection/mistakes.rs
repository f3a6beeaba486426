//! The longer planted mistakes of the queue. [`ringfence_probes::Bug`] describes each.

use ringfence_zookeeper_wire::{Request, flags, op};

use crate::{
    connection::queue::{Queue, Slot, Stage},
    writes,
};

impl Queue {
    /// For `ZkReplyOutOfTurn`.
    pub fn move_read_to_head(&mut self) {
        if let Some(index) = self.slots.iter().position(|slot| slot.op == op::GET_DATA) {
            self.slots.make_contiguous()[..=index].rotate_right(1);
        }
    }
}

impl Slot {
    /// For `ZkLocalSequence`.
    pub fn number_locally(&mut self) {
        if let Stage::Write(Request::Create(create)) = &mut self.stage
            && matches!(writes::mode(create), Ok((_, true)))
        {
            create.flags = flags::EPHEMERAL;
            create.path += &format!("{:010}", self.number);
        }
    }
}
