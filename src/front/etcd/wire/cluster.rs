//! The messages of the calls that a board serves of `etcdserverpb.Cluster`, `Maintenance` and
//! `Auth`.

use super::kv::ResponseHeader;
use super::schema::{Container, Field, Kind, Message, Schema, enumerations, kind, messages};

messages! {
    /// One board of the ring.
    Member {
        /// The same number as `member_id` in the headers of the board's responses.
        1 id "ID": u64 = uint64,
        /// The name that people see.
        2 name: String = string,
        /// Where other members reach it.
        3 peer_urls "peerURLs": Vec<String> = string repeated,
        /// Where clients reach it.
        4 client_urls "clientURLs": Vec<String> = string repeated,
        /// Whether it is an etcd learner, which clients must avoid.
        5 is_learner "isLearner": bool = bool,
    }

    /// Lists the members.
    MemberListRequest {
        /// Requests a list that a quorum has confirmed.
        1 linearizable: bool = bool,
    }

    /// The answer to a [`MemberListRequest`].
    MemberListResponse {
        /// Identifies the ring and the board that answers.
        1 header: Option<ResponseHeader> = message,
        /// The members, including the one that answers.
        2 members: Vec<Member> = message repeated,
    }

    /// Lists, raises or clears alarms.
    AlarmRequest {
        /// An [`AlarmAction`].
        1 action: i32 = enumeration(AlarmAction),
        /// The member concerned, or 0 for all.
        2 member_id "memberID": u64 = uint64,
        /// An [`AlarmType`].
        3 alarm: i32 = enumeration(AlarmType),
    }

    /// One alarm of one member.
    AlarmMember {
        /// The member that raised the alarm.
        1 member_id "memberID": u64 = uint64,
        /// An [`AlarmType`].
        2 alarm: i32 = enumeration(AlarmType),
    }

    /// The answer to an [`AlarmRequest`].
    AlarmResponse {
        /// Identifies the ring and the board that answers.
        1 header: Option<ResponseHeader> = message,
        /// The active alarms.
        2 alarms: Vec<AlarmMember> = message repeated,
    }

    /// Reads the state of the member that is asked.
    StatusRequest {}

    /// The answer to a [`StatusRequest`].
    StatusResponse {
        /// Names the current revision.
        1 header: Option<ResponseHeader> = message,
        /// The version of etcd. Clients derive the available features from it.
        2 version: String = string,
        /// The size of the store in bytes.
        3 db_size "dbSize": i64 = int64,
        /// The id of the leader, or 0 if there is none.
        4 leader: u64 = uint64,
        /// The log index of the last committed entry.
        5 raft_index "raftIndex": u64 = uint64,
        /// As in the header.
        6 raft_term "raftTerm": u64 = uint64,
        /// The log index of the last applied entry.
        7 raft_applied_index "raftAppliedIndex": u64 = uint64,
        /// The member's problems, as sentences.
        8 errors: Vec<String> = string repeated,
        /// The part of `db_size` that holds live data.
        9 db_size_in_use "dbSizeInUse": i64 = int64,
        /// As in [`Member`].
        10 is_learner "isLearner": bool = bool,
    }

    /// Exchanges a password for a token.
    AuthenticateRequest {
        /// The user's name.
        1 name: String = string,
        /// A secret, which must not be logged.
        2 password: String = string,
    }

    /// The answer to an [`AuthenticateRequest`].
    AuthenticateResponse {
        /// Identifies the ring and the board that answers.
        1 header: Option<ResponseHeader> = message,
        /// What later calls send in the header field `token` or `authorization`.
        2 token: String = string,
    }
}

enumerations! {
    /// What an [`AlarmRequest`] does.
    AlarmAction {
        /// Lists the alarms.
        0 "GET" Get,
        /// Raises an alarm.
        1 "ACTIVATE" Activate,
        /// Clears an alarm.
        2 "DEACTIVATE" Deactivate,
    }

    /// The cause of an alarm.
    AlarmType {
        /// In a request, any cause.
        0 "NONE" None,
        /// The store is full.
        1 "NOSPACE" Nospace,
        /// The store is damaged.
        2 "CORRUPT" Corrupt,
    }
}
