//! Makes the simulation's members of an older feature level treat tickets as version 0.6 does.

use ringfence_probes::hooks::runs_earlier_version;
use ringfence_proto::peer as pb;
use tonic::Status;

/// Such a leader checks no tickets, and sends each member only that member's placements.
pub fn as_sent(mut message: pb::AppendRequest) -> pb::AppendRequest {
    if let Some(sender) = message.sender.filter(|sender| runs_earlier_version(sender.node)) {
        (message.checks_tickets, message.has_checked_call) = (false, false);
        message.placements.retain(|placed| placed.member == sender.to);
    }
    message
}

/// Such a leader appends a batch in any term, and as often as it arrives.
pub fn as_understood(message: pb::ProposeRequest) -> pb::ProposeRequest {
    if is_receiver_of(&message) { pb::ProposeRequest { term: 0, ..message } } else { message }
}

/// Such a leader lacks the call `ProposeChecked`.
pub fn expect_checked_call(message: &pb::ProposeRequest) -> Result<(), Status> {
    if is_receiver_of(message) { Err(Status::unimplemented("the call comes from a newer version")) } else { Ok(()) }
}

fn is_receiver_of(message: &pb::ProposeRequest) -> bool {
    message.sender.is_some_and(|sender| runs_earlier_version(sender.to))
}
