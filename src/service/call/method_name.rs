//! Maps a call to the built-in method that makes it. The method's entry in the table gives the
//! call its scope, and its name in the request counter and the audit log.

use roundel_base::call::{Call, StrongCall};
use roundel_base::integrity::Action;
use roundel_base::merge::Mutation;
use roundel_base::strong::request::Step;

/// Returns the name of the method that makes this call; none if only the service itself makes it.
pub(super) fn method_name(call: &Call) -> Option<&'static str> {
    Some(match call {
        Call::Put { .. } => "put",
        Call::Get { .. } => "get",
        Call::Remove { .. } => "remove",
        Call::Mutate { mutation, .. } => mutation_method_name(mutation),
        Call::Strong(call) => return strong_method_name(call),
        Call::Follow(_) => "watch_items",
        Call::ListItems(_) => "list_items",
        Call::ScanItems(_) | Call::ScanRecords(_) => "scan_items",
        Call::FindSuccessor(_) => "find_ring_successor",
        Call::FindPredecessor(_) => "find_ring_predecessor",
        Call::Fingers => "get_ring_fingers",
        Call::Stabilize => "stabilize_ring",
        Call::InitFingers => "init_ring_fingers",
        Call::FixFingers => "fix_ring_fingers",
        Call::Notify { .. } => "ring_notify",
        Call::Join { .. } => "join_ring",
        Call::Leave(_) => "leave_ring",
        Call::Forget { .. } => "remove_node",
        Call::KeyState => "get_key_state",
        Call::Accept { .. } => "accept_node",
        Call::Refuse { .. } => "refuse_node",
        Call::AskIn => "ask_to_join",
        Call::MakeCode => "make_join_code",
        Call::EnterCode { .. } => "enter_join_code",
        Call::Confirm { .. } => "confirm_cluster",
        Call::Rotate { without: None } => "rotate_key",
        Call::Rotate { without: Some(_) } => "revoke_node",
        Call::SetPrivate(_) => "set_private",
        Call::Overview => "get_node_state",
        Call::Survey(Action::Probe | Action::Report) => "get_data_state",
        Call::RotateNow => "rotate_key",
        Call::StartNewRing => "start_new_ring",
        Call::StrongTimes(_) => "get_strong_times",
        Call::Excluded => "get_former_nodes",
        Call::OtherRings => "get_health",
        Call::Survey(_)
        | Call::ListAside(_)
        | Call::Resume
        | Call::CarryOn
        | Call::DismissRemarks => "check_data",
        Call::Pause
        | Call::PrepareReadings
        | Call::Claims { .. }
        | Call::Audit
        | Call::Survivor
        | Call::Replicas
        | Call::Pair
        | Call::Incomplete
        | Call::TestUplink
        | Call::ConfirmAll
        | Call::CloseRing
        | Call::ResumePairing
        | Call::File(_)
        | Call::Define(_)
        | Call::Touched { .. }
        | Call::Wrote { .. }
        | Call::Parallel { .. }
        | Call::Raised { .. }
        | Call::Ran { .. }
        | Call::Duties
        | Call::SetDelay { .. }
        | Call::Delays
        | Call::Relay { .. }
        | Call::RelayToSite { .. } => return None,
    })
}

fn mutation_method_name(mutation: &Mutation) -> &'static str {
    match mutation {
        Mutation::Count(_) => "add_count",
        Mutation::AddElements(_) => "add_elements",
        Mutation::RemoveElements(_) => "remove_elements",
        Mutation::SetFields(_) => "set_fields",
        Mutation::RemoveFields(_) => "remove_fields",
        Mutation::Replace { .. } | Mutation::Join(_) | Mutation::Assign { .. } => "put",
    }
}

fn strong_method_name(call: &StrongCall) -> Option<&'static str> {
    Some(match call {
        StrongCall::Write { step, .. } => match step {
            Step::Put(..) => "put",
            Step::Remove(_) => "remove",
            Step::Get(_) => return None,
        },
        StrongCall::Transact(_) => "transact",
        StrongCall::Watch { .. } => "watch_items",
        StrongCall::Lock { .. } => "take_lock",
        StrongCall::Renew(_) => "renew_lease",
        StrongCall::End(_) => "end_lease",
        StrongCall::State => "get_strong_state",
        StrongCall::Etcd(call) => super::etcd::method_name(call),
    })
}
