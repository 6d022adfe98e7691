//! The UPnP services and their actions, each mapped to a JSON-RPC method.
//!
//! The descriptions, the SOAP handling and the manual's table all come from here, so their
//! behaviour and errors cannot drift apart. Lists are JSON in a string, because strict clients
//! cannot read CSV lists or vendor types. SOAP carries no credentials, so it is read-only without
//! a link or `soap_writes`.

use roundel_base::call::{NodeState, Overview};
use roundel_base::id::Id;
use roundel_base::limit;
use roundel_base::member::Standing;

use super::{Action, Event, In, Kind, Out, Owner, Service, Source, Variable};
use crate::health;
use crate::health::Evented;
use crate::upnp::LastChange;

const STATES: &[&str] = &["unknown", "stop", "activating", "active", "terminating"];

/// Defines a state variable that only gives arguments their type.
const fn argument(name: &'static str, kind: Kind) -> Variable {
    Variable {
        name,
        kind,
        allowed: &[],
        range: None,
        event: None,
    }
}

/// Defines an evented state variable.
const fn evented(name: &'static str, kind: Kind, event: fn(&Evented) -> String) -> Variable {
    Variable {
        event: Some(Event::State(event)),
        ..argument(name, kind)
    }
}

const fn one_of(variable: Variable, allowed: &'static [&'static str]) -> Variable {
    Variable {
        allowed,
        ..variable
    }
}

const fn input(name: &'static str, variable: &'static str, param: &'static str) -> In {
    In {
        name,
        variable,
        param,
    }
}

const fn output(name: &'static str, variable: &'static str, member: &'static str) -> Out {
    Out {
        name,
        variable,
        source: Source::Member(member),
    }
}

const ID: Variable = argument("A_ARG_TYPE_Id", Kind::Text);
const KEY: Variable = argument("A_ARG_TYPE_Key", Kind::Text);
const NAME: Variable = argument("A_ARG_TYPE_Name", Kind::Text);
const ADDRESS: Variable = argument("A_ARG_TYPE_Address", Kind::Text);
const VERSION: Variable = argument("A_ARG_TYPE_Version", Kind::Text);
const TEXT: Variable = argument("A_ARG_TYPE_Text", Kind::Text);
const COUNT: Variable = argument("A_ARG_TYPE_Count", Kind::Count);
const FLAG: Variable = argument("A_ARG_TYPE_Flag", Kind::Flag);
const JSON: Variable = argument("A_ARG_TYPE_Json", Kind::Json);

/// The services, those of the ring node first.
pub static SERVICES: &[Service] = &[RING, BUCKET, CLUSTER, ROUND];

const RING: Service = Service {
    owner: Owner::RingNode,
    domain: "roundel-org",
    name: "Ring",
    version: 1,
    path: "ring",
    variables: &[
        one_of(
            evented("State", Kind::Text, |Evented { overview, .. }| {
                overview.state.as_str().to_owned()
            }),
            STATES,
        ),
        evented("Predecessor", Kind::Text, |Evented { overview, .. }| {
            overview.predecessor.to_string()
        }),
        evented("Successor", Kind::Text, |Evented { overview, .. }| {
            let first = overview.successors.first();
            first.unwrap_or(&overview.id).to_string()
        }),
        ID,
        KEY,
        NAME,
        ADDRESS,
        VERSION,
        argument("A_ARG_TYPE_Port", Kind::Port),
        COUNT,
        FLAG,
        JSON,
        one_of(
            argument("A_ARG_TYPE_Mode", Kind::Text),
            &["orderly", "immediate"],
        ),
    ],
    actions: &[
        Action {
            name: "GetState",
            method: "get_node_state",
            doc: None,
            takes: &[],
            gives: &[
                output("Id", ID.name, "hash"),
                output("Name", NAME.name, "name"),
                output("Cluster", NAME.name, "cluster"),
                output("Version", VERSION.name, "version"),
                output("Address", ADDRESS.name, "addr"),
                output("Port", "A_ARG_TYPE_Port", "port"),
                output("State", "State", "state"),
            ],
        },
        Action {
            name: "GetFingers",
            method: "get_ring_fingers",
            doc: None,
            takes: &[],
            gives: &[
                output("Predecessor", "Predecessor", "predecessor/id"),
                output("Successors", JSON.name, "successors"),
                output("Fingers", JSON.name, "fingers"),
            ],
        },
        lookup("FindSuccessor", "find_ring_successor"),
        lookup("FindPredecessor", "find_ring_predecessor"),
        Action {
            name: "Join",
            method: "join_ring",
            doc: None,
            takes: &[input("Sponsor", ADDRESS.name, "sponsoring_node")],
            gives: &[
                output("Id", ID.name, "id"),
                output("Predecessor", "Predecessor", "predecessor/id"),
                output("Successors", JSON.name, "successors"),
            ],
        },
        Action {
            name: "Leave",
            method: "leave_ring",
            doc: None,
            takes: &[input("Mode", "A_ARG_TYPE_Mode", "mode")],
            gives: &[
                output("Transferred", COUNT.name, "transferred"),
                output("To", JSON.name, "to"),
            ],
        },
    ],
};

/// Defines a lookup by key or by id. With both empty it finds this board's own neighbour.
const fn lookup(name: &'static str, method: &'static str) -> Action {
    const TAKES: &[In] = &[input("Key", KEY.name, "key"), input("Id", ID.name, "id")];
    const GIVES: &[Out] = &[
        output("NodeId", ID.name, "id"),
        output("Name", NAME.name, "name"),
        output("Address", ADDRESS.name, "address"),
        output("Alive", FLAG.name, "alive"),
        output("Hops", COUNT.name, "hops"),
        output("Path", JSON.name, "path"),
    ];
    Action {
        name,
        method,
        doc: None,
        takes: TAKES,
        gives: GIVES,
    }
}

const CONSISTENCY: &str = "A_ARG_TYPE_Consistency";

pub(super) const BUCKET: Service = Service {
    owner: Owner::RingNode,
    domain: "roundel-org",
    name: "Bucket",
    version: 1,
    path: "bucket",
    variables: &[
        evented("ItemCount", Kind::Count, |Evented { overview, .. }| {
            count(overview.health.items)
        }),
        Variable {
            event: Some(Event::LastChange),
            ..argument(LastChange::NAME, Kind::Text)
        },
        ID,
        KEY,
        VERSION,
        COUNT,
        FLAG,
        JSON,
        TEXT,
        argument("A_ARG_TYPE_Bytes", Kind::Bytes),
        Variable {
            range: Some((0, limit::PAGE_ITEMS_MAX as u32)),
            ..argument("A_ARG_TYPE_Limit", Kind::Count)
        },
        one_of(argument(CONSISTENCY, Kind::Text), &["quorum", "one", "all"]),
    ],
    actions: &[
        put("Put", None, PUT_TAKES.split_at(4).0),
        // Strict control points send every argument that is described, so `Put` cannot gain one.
        put("PutWithTtl", Some(EXPIRING_PUT), PUT_TAKES),
        Action {
            name: "Get",
            method: "get",
            doc: None,
            takes: &[
                input("Key", KEY.name, "key"),
                input("Consistency", CONSISTENCY, "consistency"),
            ],
            gives: &[
                output("Value", JSON.name, "value"),
                output("ValueBytes", "A_ARG_TYPE_Bytes", "value_base64"),
                Out {
                    name: "IsBytes",
                    variable: FLAG.name,
                    source: Source::Has("value_base64"),
                },
                output("Version", VERSION.name, "version"),
                output("Acks", COUNT.name, "acks"),
                output("Degraded", FLAG.name, "degraded"),
            ],
        },
        Action {
            name: "Remove",
            method: "remove",
            doc: None,
            takes: &[
                input("Key", KEY.name, "key"),
                input("Consistency", CONSISTENCY, "consistency"),
            ],
            gives: &[
                output("Removed", FLAG.name, "removed"),
                output("Node", ID.name, "node"),
                output("Version", VERSION.name, "version"),
                output("Acks", COUNT.name, "acks"),
                output("Hinted", COUNT.name, "hinted"),
                output("Degraded", FLAG.name, "degraded"),
            ],
        },
        Action {
            name: "ListItems",
            method: "list_items",
            doc: None,
            takes: &[
                input("Prefix", KEY.name, "prefix"),
                input("After", KEY.name, "after"),
                input("Limit", "A_ARG_TYPE_Limit", "limit"),
            ],
            gives: &[
                output("Items", JSON.name, "items"),
                output("Next", KEY.name, "next"),
            ],
        },
        Action {
            name: "ScanItems",
            method: "scan_items",
            doc: None,
            takes: &[
                input("Prefix", KEY.name, "prefix"),
                input("After", KEY.name, "after"),
                input("Limit", "A_ARG_TYPE_Limit", "limit"),
            ],
            gives: &[
                output("Items", JSON.name, "items"),
                output("Next", KEY.name, "next"),
                output("Degraded", FLAG.name, "degraded"),
            ],
        },
        Action {
            name: "GetHistory",
            method: "get_key_history",
            doc: None,
            // The times are JSON text, because they exceed the range of the type ui4.
            takes: &[
                input("Key", KEY.name, "key"),
                input("FromMs", JSON.name, "from_ms"),
                input("ToMs", JSON.name, "to_ms"),
                input("Last", COUNT.name, "last"),
                input("StepMs", COUNT.name, "step_ms"),
                input("Field", TEXT.name, "field"),
                input("Before", TEXT.name, "before"),
            ],
            gives: &[
                output("Readings", JSON.name, "readings"),
                output("Steps", JSON.name, "steps"),
                output("Next", TEXT.name, "next"),
                output("Degraded", FLAG.name, "degraded"),
            ],
        },
        mutation("AddCount", "add_count", TAKES_BY),
        mutation("AddElements", "add_elements", TAKES_ELEMENTS),
        mutation("RemoveElements", "remove_elements", TAKES_ELEMENTS),
        mutation("SetFields", "set_fields", TAKES_FIELDS),
        mutation("RemoveFields", "remove_fields", TAKES_FIELDS),
    ],
};

const EXPIRING_PUT: &str = "Stores a value under a key, and removes it after that many seconds.";
const PUT_TAKES: &[In] = &[
    input("Key", KEY.name, "key"),
    input("Value", JSON.name, "value"),
    input("ValueBytes", "A_ARG_TYPE_Bytes", "value_base64"),
    input("Consistency", CONSISTENCY, "consistency"),
    input("TtlSeconds", COUNT.name, "ttl_s"),
];

/// Defines an action that stores a value.
const fn put(name: &'static str, doc: Option<&'static str>, takes: &'static [In]) -> Action {
    const GIVES: &[Out] = &[
        output("Node", ID.name, "node"),
        output("Version", VERSION.name, "version"),
        output("Acks", COUNT.name, "acks"),
        output("Hinted", COUNT.name, "hinted"),
        output("Degraded", FLAG.name, "degraded"),
    ];
    Action {
        name,
        method: "put",
        doc,
        takes,
        gives: GIVES,
    }
}

// `By` is JSON text, because a counter exceeds the range of the type i4.
const TAKES_BY: &[In] = &mutation_inputs("By", "by");
const TAKES_ELEMENTS: &[In] = &mutation_inputs("Elements", "elements");
const TAKES_FIELDS: &[In] = &mutation_inputs("Fields", "fields");

const fn mutation_inputs(name: &'static str, param: &'static str) -> [In; 3] {
    [
        input("Key", KEY.name, "key"),
        input(name, JSON.name, param),
        input("Consistency", CONSISTENCY, "consistency"),
    ]
}

/// Defines an action that changes a merged value.
const fn mutation(name: &'static str, method: &'static str, takes: &'static [In]) -> Action {
    const GIVES: &[Out] = &[
        output("Value", JSON.name, "value"),
        output("Version", VERSION.name, "version"),
        output("Acks", COUNT.name, "acks"),
        output("Hinted", COUNT.name, "hinted"),
        output("Degraded", FLAG.name, "degraded"),
    ];
    Action {
        name,
        method,
        doc: None,
        takes,
        gives: GIVES,
    }
}

const CLUSTER: Service = Service {
    owner: Owner::RingNode,
    domain: "roundel-org",
    name: "Cluster",
    version: 1,
    path: "cluster",
    variables: &[
        evented(
            "MemberCount",
            Kind::Count,
            |Evented { overview, .. }| count(overview.members.len() as u64),
        ),
        evented("Layout", Kind::Text, |it| layout(&it.overview)),
        one_of(
            evented("Verdict", Kind::Text, |it| it.verdict.to_owned()),
            &health::VERDICTS,
        ),
        evented("Problems", Kind::Json, |it| {
            serde_json::json!(it.problems).to_string()
        }),
        evented("RoomMiB", Kind::Count, |it| it.room_mib.to_string()),
        ID,
        NAME,
        COUNT,
        FLAG,
        JSON,
        one_of(argument("A_ARG_TYPE_State", Kind::Text), STATES),
        TEXT,
    ],
    actions: &[
        Action {
            name: "GetNodes",
            method: "get_cluster_state",
            doc: None,
            takes: &[],
            gives: &[
                output("Cluster", NAME.name, "cluster/name"),
                output("ClusterId", ID.name, "cluster/id"),
                output("Copies", COUNT.name, "cluster/copies"),
                output("Settled", FLAG.name, "cluster/settled"),
                output("Nodes", JSON.name, "cluster/nodes"),
            ],
        },
        Action {
            name: "GetStats",
            method: "get_node_stats",
            doc: None,
            takes: &[],
            gives: &[
                output("State", "A_ARG_TYPE_State", "state"),
                output("Items", COUNT.name, "items"),
                output("UnderReplicated", COUNT.name, "under_replicated"),
                output("SafeToUnplug", FLAG.name, "safe_to_unplug"),
                output("UnplugReason", "A_ARG_TYPE_Text", "unplug_reason"),
                output("Problems", JSON.name, "problems"),
                output("Stats", JSON.name, ""),
            ],
        },
        Action {
            name: "GetHealth",
            method: "get_health",
            doc: None,
            takes: &[],
            gives: &[
                output("Verdict", "Verdict", "verdict"),
                output("Problems", "Problems", "problems"),
                output("RoomMiB", "RoomMiB", "room_mib"),
            ],
        },
    ],
};

const fn fixed(name: &'static str, variable: &'static str, text: &'static str) -> Out {
    Out {
        name,
        variable,
        source: Source::Fixed(text),
    }
}

/// Round's service, with Round's names for actions, arguments and variables.
const ROUND: Service = Service {
    owner: Owner::Round,
    domain: "cybergarage-org",
    name: "round",
    version: 1,
    path: "round",
    variables: &[
        // A board's address can change with its DHCP lease.
        evented("Address", Kind::Text, |Evented { overview, .. }| {
            overview.endpoint.ip().to_string()
        }),
        evented("Port", Kind::Port, |Evented { overview, .. }| {
            overview.endpoint.port().to_string()
        }),
        argument("Name", Kind::Text),
        argument("Version", Kind::Text),
        argument("Protocol", Kind::Text),
        argument("Path", Kind::Text),
    ],
    actions: &[
        Action {
            name: "GetProductInfo",
            method: "get_node_state",
            doc: Some("Returns the product's identity."),
            takes: &[],
            gives: &[
                fixed("ProductName", "Name", "roundel"),
                output("ProductVersion", "Version", "version"),
            ],
        },
        Action {
            name: "GetConnectionInfo",
            method: "get_node_state",
            doc: Some("Returns the address of the JSON-RPC endpoint."),
            takes: &[],
            gives: &[
                output("Address", "Address", "addr"),
                output("Port", "Port", "port"),
                fixed("Protocol", "Protocol", "http"),
                fixed("Path", "Path", "/rpc"),
            ],
        },
    ],
};

fn count(value: u64) -> String {
    u32::try_from(value).unwrap_or(u32::MAX).to_string()
}

/// Returns 16 hex digits that change whenever replica placement may: with the ring, its boards and
/// their roster states.
fn layout(overview: &Overview) -> String {
    let mut text = match &overview.cluster {
        Some(cluster) => format!("{} {} {}", cluster.id, cluster.copies, cluster.points),
        None => String::new(),
    };
    for member in &overview.members {
        let standing = match member.standing {
            Standing::Joining => 'j',
            Standing::Member => 'm',
            Standing::Leaving => 'v',
            Standing::Left => 'l',
            Standing::Forgotten => 'f',
            Standing::Diskless => 'd',
        };
        text.push_str(&format!(" {}{standing}", member.id));
    }
    Id::of(text.as_bytes()).to_string()[..16].to_owned()
}

/// Checks that `STATES` lists every state of a board.
const _: () = {
    let last = NodeState::Terminating as usize;
    assert!(STATES.len() == last + 1);
};
