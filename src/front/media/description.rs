//! The media server's device description, and the table of its services and actions.
//!
//! Source: MediaServer:1 §2.2, ContentDirectory:1 §2.5 and §2.7, ConnectionManager:1 §2.2 and §2.4.

use ssdp_client::URN;

use roundel_base::id::Id;
use roundel_base::member::Cluster;
use roundel_service::upnp::device;
use roundel_wire::description::{self, Description, Device, PRESENTATION_PATH};
use roundel_wire::scpd::{self, Argument, DataType, Direction, Scpd, Variable};
use roundel_wire::ssdp::ConfigId;

use super::MEDIA;

/// The path of the device description.
pub(super) const PATH: &str = "/media/description.xml";
/// DLNA's name for a media server that follows version 1.5 of its guidelines.
pub(super) const DEVICE_CLASS: &str = "DMS-1.50";
/// The services, in the order of their event topics.
pub(super) static SERVICES: [MediaService; 2] = [CONTENT_DIRECTORY, CONNECTION_MANAGER];

const DOMAIN: &str = "schemas-upnp-org";
/// The limit on a friendly name (UDA 2.0 §2.3).
const FRIENDLY_NAME_CHARS_MAX: usize = 63;

/// A service of the media server.
pub(super) struct MediaService {
    pub(super) name: &'static str,
    /// The service's segment in its URL paths.
    pub(super) path: &'static str,
    pub(super) variables: &'static [Variable],
    pub(super) actions: &'static [Action],
}

/// An action and its arguments, each with its name and that of its state variable.
pub(super) struct Action {
    pub(super) name: &'static str,
    pub(super) operation: Operation,
    inputs: &'static [(&'static str, &'static str)],
    pub(super) outputs: &'static [(&'static str, &'static str)],
}

/// How an action computes its out arguments.
#[derive(Clone, Copy)]
pub(super) enum Operation {
    Browse,
    UpdateId,
    ProtocolInfo,
    ConnectionInfo,
    /// The only out argument has this value.
    Constant(&'static str),
}

impl MediaService {
    pub(super) fn service_type(&self) -> URN {
        URN::service(DOMAIN, self.name, 1)
    }

    pub(super) fn scpd(&self, config_id: ConfigId) -> Scpd {
        let describe = |action: &Action| {
            let argument = |direction| {
                move |&(name, variable)| Argument {
                    name,
                    direction,
                    variable,
                }
            };
            let inputs = action.inputs.iter().map(argument(Direction::In));
            let outputs = action.outputs.iter().map(argument(Direction::Out));
            scpd::Action {
                name: action.name,
                arguments: inputs.chain(outputs).collect(),
            }
        };
        Scpd {
            config_id,
            actions: self.actions.iter().map(describe).collect(),
            variables: self.variables.to_vec(),
        }
    }

    fn description_entry(&self) -> description::Service {
        let path = |part| format!("{MEDIA}{}/{part}", self.path);
        description::Service {
            service_type: self.service_type(),
            service_id: format!("urn:upnp-org:serviceId:{}", self.name),
            scpd_path: path("description.xml"),
            control_path: path("control"),
            event_path: path("event"),
        }
    }
}

/// Returns the UDN of a ring's media server, which is the same on all its boards.
pub(super) fn udn(cluster: &Cluster) -> String {
    Id::of(&[b"media server", &cluster.id.0[..]].concat()).udn(false)
}

/// Returns the device description of a ring's media server.
pub(super) fn describe(cluster: &Cluster) -> Description {
    let name = match cluster.name.as_str() {
        "roundel" => "roundel".to_owned(),
        name => format!("roundel: {name}"),
    };
    let mut description = Description {
        config_id: ConfigId::default(),
        device: Device {
            device_type: URN::device(DOMAIN, "MediaServer", 1),
            friendly_name: name.chars().take(FRIENDLY_NAME_CHARS_MAX).collect(),
            model_description: "Videos, music and pictures in public buckets".to_owned(),
            model_name: "roundel".to_owned(),
            model_number: env!("CARGO_PKG_VERSION").to_owned(),
            udn: udn(cluster),
            icons: device::icons(),
            services: SERVICES
                .iter()
                .map(|service| service.description_entry())
                .collect(),
            devices: Vec::new(),
            presentation_path: Some(PRESENTATION_PATH.to_owned()),
        },
    };
    description.draw_config_id(|unset| {
        SERVICES
            .iter()
            .flat_map(|service| service.scpd(unset).emit())
            .collect()
    });
    description
}

const fn variable(name: &'static str, data_type: DataType) -> Variable {
    Variable {
        name,
        data_type,
        evented: false,
        allowed: &[],
        range: None,
    }
}

const fn evented(name: &'static str, data_type: DataType) -> Variable {
    Variable {
        evented: true,
        ..variable(name, data_type)
    }
}

const fn one_of(name: &'static str, allowed: &'static [&'static str]) -> Variable {
    Variable {
        allowed,
        ..variable(name, DataType::String)
    }
}

/// Defines an action without in arguments.
const fn getter(
    name: &'static str,
    operation: Operation,
    outputs: &'static [(&'static str, &'static str)],
) -> Action {
    Action {
        name,
        operation,
        inputs: &[],
        outputs,
    }
}

/// Tells a Samsung television where to start for each kind of media: always at the root.
const FEATURE_LIST: &str = "<Features xmlns=\"urn:schemas-upnp-org:av:avs\">\
    <Feature name=\"samsung.com_BASICVIEW\" version=\"1\">\
    <container id=\"0\" type=\"object.item.videoItem\"/>\
    <container id=\"0\" type=\"object.item.audioItem\"/>\
    <container id=\"0\" type=\"object.item.imageItem\"/>\
    </Feature></Features>";

const CONTENT_DIRECTORY: MediaService = MediaService {
    name: "ContentDirectory",
    path: "directory",
    variables: &[
        evented("SystemUpdateID", DataType::Ui4),
        variable("SearchCapabilities", DataType::String),
        variable("SortCapabilities", DataType::String),
        variable("A_ARG_TYPE_ObjectID", DataType::String),
        one_of(
            "A_ARG_TYPE_BrowseFlag",
            &["BrowseMetadata", "BrowseDirectChildren"],
        ),
        variable("A_ARG_TYPE_Filter", DataType::String),
        variable("A_ARG_TYPE_Index", DataType::Ui4),
        variable("A_ARG_TYPE_Count", DataType::Ui4),
        variable("A_ARG_TYPE_SortCriteria", DataType::String),
        variable("A_ARG_TYPE_Result", DataType::String),
        variable("A_ARG_TYPE_UpdateID", DataType::Ui4),
        variable("A_ARG_TYPE_Featurelist", DataType::String),
    ],
    actions: &[
        Action {
            name: "Browse",
            operation: Operation::Browse,
            inputs: &[
                ("ObjectID", "A_ARG_TYPE_ObjectID"),
                ("BrowseFlag", "A_ARG_TYPE_BrowseFlag"),
                ("Filter", "A_ARG_TYPE_Filter"),
                ("StartingIndex", "A_ARG_TYPE_Index"),
                ("RequestedCount", "A_ARG_TYPE_Count"),
                ("SortCriteria", "A_ARG_TYPE_SortCriteria"),
            ],
            outputs: &[
                ("Result", "A_ARG_TYPE_Result"),
                ("NumberReturned", "A_ARG_TYPE_Count"),
                ("TotalMatches", "A_ARG_TYPE_Count"),
                ("UpdateID", "A_ARG_TYPE_UpdateID"),
            ],
        },
        getter(
            "GetSearchCapabilities",
            Operation::Constant(""),
            &[("SearchCaps", "SearchCapabilities")],
        ),
        getter(
            "GetSortCapabilities",
            Operation::Constant(""),
            &[("SortCaps", "SortCapabilities")],
        ),
        getter(
            "GetSystemUpdateID",
            Operation::UpdateId,
            &[("Id", "SystemUpdateID")],
        ),
        getter(
            "X_GetFeatureList",
            Operation::Constant(FEATURE_LIST),
            &[("FeatureList", "A_ARG_TYPE_Featurelist")],
        ),
    ],
};

const CONNECTION_STATES: &[&str] = &[
    "OK",
    "ContentFormatMismatch",
    "InsufficientBandwidth",
    "UnreliableChannel",
    "Unknown",
];

const CONNECTION_MANAGER: MediaService = MediaService {
    name: "ConnectionManager",
    path: "connection",
    variables: &[
        evented("SourceProtocolInfo", DataType::String),
        evented("SinkProtocolInfo", DataType::String),
        evented("CurrentConnectionIDs", DataType::String),
        one_of("A_ARG_TYPE_ConnectionStatus", CONNECTION_STATES),
        variable("A_ARG_TYPE_ConnectionManager", DataType::String),
        one_of("A_ARG_TYPE_Direction", &["Input", "Output"]),
        variable("A_ARG_TYPE_ProtocolInfo", DataType::String),
        variable("A_ARG_TYPE_ConnectionID", DataType::I4),
        variable("A_ARG_TYPE_AVTransportID", DataType::I4),
        variable("A_ARG_TYPE_RcsID", DataType::I4),
    ],
    actions: &[
        getter(
            "GetProtocolInfo",
            Operation::ProtocolInfo,
            &[
                ("Source", "SourceProtocolInfo"),
                ("Sink", "SinkProtocolInfo"),
            ],
        ),
        getter(
            "GetCurrentConnectionIDs",
            Operation::Constant("0"),
            &[("ConnectionIDs", "CurrentConnectionIDs")],
        ),
        Action {
            name: "GetCurrentConnectionInfo",
            operation: Operation::ConnectionInfo,
            inputs: &[("ConnectionID", "A_ARG_TYPE_ConnectionID")],
            outputs: &[
                ("RcsID", "A_ARG_TYPE_RcsID"),
                ("AVTransportID", "A_ARG_TYPE_AVTransportID"),
                ("ProtocolInfo", "A_ARG_TYPE_ProtocolInfo"),
                ("PeerConnectionManager", "A_ARG_TYPE_ConnectionManager"),
                ("PeerConnectionID", "A_ARG_TYPE_ConnectionID"),
                ("Direction", "A_ARG_TYPE_Direction"),
                ("Status", "A_ARG_TYPE_ConnectionStatus"),
            ],
        },
    ],
};
