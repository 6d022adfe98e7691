//! The board as a UPnP device: its services, actions, state variables and icons.
//!
//! `table` is the only definition of the actions. The device description, the service descriptions,
//! SOAP (`upnp/control`), eventing (`upnp/subscribe`) and the manual's table of actions derive from
//! it. An action is a method of the JSON-RPC table under another name; that table defines its
//! behaviour and access rights.
//!
//! Source: UDA 2.0 §2 and §4.3; Round's Zeroconf specification for its service.

mod table;

use bytes::Bytes;

use crate::health::Evented;
use crate::program::Link;
use roundel_base::endpoint::Name;
use roundel_base::id::Id;
use roundel_wire::description::{self, Description, Device, Icon};
use roundel_wire::scpd::{self, DataType, Direction, Scpd};
use roundel_wire::ssdp::ConfigId;

pub use table::SERVICES;

/// The square PNG icons, by their size in pixels.
const ICONS: [(u32, &[u8]); 2] = [
    (48, include_bytes!("icon_48.png")),
    (120, include_bytes!("icon_120.png")),
];

/// The UPnP device to which a service belongs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Owner {
    /// The root device, the ring node.
    RingNode,
    /// Round's device, embedded in the root device.
    Round,
}

/// A UPnP service.
#[derive(Debug)]
pub struct Service {
    /// The device to which the service belongs.
    pub owner: Owner,
    /// The domain of the service type.
    pub domain: &'static str,
    /// The name of the service type, which is also the last part of the service id.
    pub name: &'static str,
    /// The version of the service type.
    pub version: u32,
    /// The service's segment in its URL paths.
    pub path: &'static str,
    /// The state variables, evented ones first.
    pub variables: &'static [Variable],
    /// The actions.
    pub actions: &'static [Action],
}

/// The encoding of a value in SOAP, and its mapping to JSON.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Kind {
    /// A string. Empty means omitted or null.
    Text,
    /// JSON as text. Empty means omitted.
    Json,
    /// A number. 0 means omitted or null. Numbers that are too large are clamped.
    Count,
    /// A port. 0 means null.
    Port,
    /// A boolean.
    Flag,
    /// Bytes, which are a base64 string in JSON. Empty means omitted.
    Bytes,
}

/// A state variable.
#[derive(Clone, Copy, Debug)]
pub struct Variable {
    /// The variable's name.
    pub name: &'static str,
    /// The encoding of its values.
    pub kind: Kind,
    /// The allowed values; empty if any value is allowed.
    pub allowed: &'static [&'static str],
    /// The minimum and maximum of a numeric value.
    pub range: Option<(u32, u32)>,
    /// `None` if the variable is not evented.
    pub event: Option<Event>,
}

/// The source of an evented variable's values.
#[derive(Clone, Copy, Debug)]
pub enum Event {
    /// A function of the board's state, which all subscribers receive.
    State(fn(&Evented) -> String),
    /// Each subscriber has its own [`LastChange`](super::LastChange).
    LastChange,
}

/// An in argument, which maps to a parameter of the method.
#[derive(Clone, Copy, Debug)]
pub struct In {
    /// The argument's name.
    pub name: &'static str,
    /// The related state variable, which determines the type.
    pub variable: &'static str,
    /// The method's parameter.
    pub param: &'static str,
}

/// The source of an out argument's value.
#[derive(Clone, Copy, Debug)]
pub enum Source {
    /// A member of the method's result, by path, like `cluster/name`. Empty means the whole result.
    Member(&'static str),
    /// Whether the result has that member.
    Has(&'static str),
    /// A constant.
    Fixed(&'static str),
}

/// An out argument.
#[derive(Clone, Copy, Debug)]
pub struct Out {
    /// The argument's name.
    pub name: &'static str,
    /// The related state variable, which determines the type.
    pub variable: &'static str,
    /// The source of the value.
    pub source: Source,
}

/// A UPnP action.
#[derive(Debug)]
pub struct Action {
    /// The action's name.
    pub name: &'static str,
    /// The JSON-RPC method that implements the action.
    pub method: &'static str,
    /// A description, if the action exposes only a part of the method.
    pub doc: Option<&'static str>,
    /// The in arguments.
    pub takes: &'static [In],
    /// The out arguments.
    pub gives: &'static [Out],
}

impl Kind {
    /// Returns the data type used in a service description.
    pub fn data_type(self) -> DataType {
        match self {
            Kind::Text | Kind::Json => DataType::String,
            Kind::Count => DataType::Ui4,
            Kind::Port => DataType::Ui2,
            Kind::Flag => DataType::Boolean,
            Kind::Bytes => DataType::BinBase64,
        }
    }
}

impl Service {
    /// Returns the service with this path segment, and its index in [`SERVICES`].
    pub fn at(path: &str) -> Option<(usize, &'static Service)> {
        SERVICES.iter().enumerate().find(|(_, s)| s.path == path)
    }

    /// Returns the action with this name.
    pub fn action(&self, name: &str) -> Option<&'static Action> {
        self.actions.iter().find(|action| action.name == name)
    }

    /// Returns the state variable with this name.
    ///
    /// # Panics
    /// When the table names a variable that the service does not have.
    pub fn variable(&self, name: &str) -> &'static Variable {
        let found = self.variables.iter().find(|v| v.name == name);
        found.expect("arguments name variables of their service")
    }

    /// Returns whether the service events the changes of keys.
    pub fn has_last_change(&self) -> bool {
        let mut events = self.variables.iter().map(|variable| variable.event);
        events.any(|event| matches!(event, Some(Event::LastChange)))
    }

    /// Returns the evented variables that all subscribers share, with their functions.
    fn shared(&self) -> impl Iterator<Item = (&'static str, fn(&Evented) -> String)> {
        self.variables.iter().filter_map(|it| match it.event? {
            Event::State(value) => Some((it.name, value)),
            Event::LastChange => None,
        })
    }

    /// Returns the entry in the description of a device whose paths begin with `root`.
    fn description_entry(&self, root: &str) -> description::Service {
        let (domain, name, path) = (self.domain, self.name, self.path);
        description::Service {
            service_type: ssdp_client::URN::Service(domain.into(), name.into(), self.version),
            service_id: format!("urn:{domain}:serviceId:{name}"),
            scpd_path: format!("{root}/service/{path}/description.xml"),
            control_path: format!("{root}/service/{path}/control"),
            event_path: format!("{root}/service/{path}/event"),
        }
    }

    /// Returns the service description (SCPD).
    pub fn scpd(&self, config_id: ConfigId) -> Scpd {
        let actions = self.actions.iter().map(|action| scpd::Action {
            name: action.name,
            arguments: {
                let takes = action.takes.iter().map(|argument| scpd::Argument {
                    name: argument.name,
                    direction: Direction::In,
                    variable: argument.variable,
                });
                let gives = action.gives.iter().map(|argument| scpd::Argument {
                    name: argument.name,
                    direction: Direction::Out,
                    variable: argument.variable,
                });
                takes.chain(gives).collect()
            },
        });
        let variables = self.variables.iter().map(|variable| scpd::Variable {
            name: variable.name,
            data_type: variable.kind.data_type(),
            evented: variable.event.is_some(),
            allowed: variable.allowed,
            range: variable.range,
        });
        Scpd {
            config_id,
            actions: actions.collect(),
            variables: variables.collect(),
        }
    }
}

/// Returns the device description of a board, with all its services and icons.
///
/// The configId is derived from all description documents, so it changes when any of them does.
pub fn describe(node: &Id, name: &Name) -> Description {
    let mut description = Description::of_board(node, name);
    let of = |owner| {
        let own = SERVICES.iter().filter(move |s| s.owner == owner);
        own.map(|service| service.description_entry(""))
            .collect::<Vec<_>>()
    };
    description.device.services = of(Owner::RingNode);
    for round in &mut description.device.devices {
        round.services = of(Owner::Round);
    }
    description.device.icons = icons();
    description.draw_config_id(|unset| {
        let documents = SERVICES.iter().map(|service| service.scpd(unset).emit());
        documents.collect::<Vec<_>>().concat()
    });
    description
}

/// Returns the description of a link's device, whose paths begin with `root`.
pub(crate) fn describe_link(link: &Link, root: &str, config_id: ConfigId) -> Description {
    let device = Device {
        device_type: ssdp_client::URN::device("roundel-org", "BucketLink", 1),
        friendly_name: format!("roundel keys ({:.45})", link.name),
        model_description: "Keys of a replicated store".to_owned(),
        model_name: "roundel".to_owned(),
        model_number: env!("CARGO_PKG_VERSION").to_owned(),
        udn: link.digest.udn(false),
        icons: icons(),
        services: vec![table::BUCKET.description_entry(root)],
        devices: Vec::new(),
        presentation_path: None,
    };
    Description { config_id, device }
}

/// Returns the icons for a device description.
pub fn icons() -> Vec<Icon> {
    let icon = |&(size, _)| Icon {
        size,
        path: icon_path(size),
    };
    ICONS.iter().map(icon).collect()
}

fn icon_path(size: u32) -> String {
    format!("/icon/{size}.png")
}

/// Returns the icon at a path.
pub fn icon(path: &str) -> Option<Bytes> {
    let found = ICONS.iter().find(|(size, _)| icon_path(*size) == path);
    found.map(|(_, bytes)| Bytes::from_static(bytes))
}

/// Returns the names of each service's shared evented variables, in the order of [`SERVICES`].
pub fn topics() -> Vec<Vec<&'static str>> {
    let names = |service: &'static Service| service.shared().map(|it| it.0).collect();
    SERVICES.iter().map(names).collect()
}

/// Returns the values of the variables that [`topics`] names, in the same order.
pub fn values(state: &Evented) -> Vec<Vec<String>> {
    let values = |service: &'static Service| service.shared().map(|it| it.1(state)).collect();
    SERVICES.iter().map(values).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::method::Takes;

    #[test]
    fn every_action_maps_to_a_method_and_its_parameters() {
        let methods = crate::method_table(&Default::default());
        for service in SERVICES {
            for action in service.actions {
                let what = format!("{}:{}", service.name, action.name);
                let method = methods.find(action.method).expect(&what);
                let Takes::Params(params) = method.takes() else {
                    panic!("{what} takes named parameters");
                };
                for argument in action.takes {
                    let known = params.iter().any(|param| param.name == argument.param);
                    assert!(known, "{what} passes {} on", argument.name);
                }
                for param in params.iter().filter(|param| param.required) {
                    let given = action.takes.iter().any(|a| a.param == param.name);
                    assert!(given, "{what} lacks {}", param.name);
                }
                let variables = action.takes.iter().map(|a| a.variable);
                for name in variables.chain(action.gives.iter().map(|a| a.variable)) {
                    assert!(service.variables.iter().any(|v| v.name == name), "{name}");
                }
            }
        }
    }

    #[test]
    fn own_unevented_variables_are_named_as_argument_types() {
        for service in SERVICES.iter().filter(|s| s.owner == Owner::RingNode) {
            for variable in service.variables {
                let prefixed = variable.name.starts_with("A_ARG_TYPE_");
                // A state that an action reads need not be evented.
                assert_eq!(prefixed, variable.event.is_none(), "{}", variable.name);
                let used = service.actions.iter().any(|action| {
                    let takes = action.takes.iter().map(|a| a.variable);
                    let mut all = takes.chain(action.gives.iter().map(|a| a.variable));
                    all.any(|name| name == variable.name)
                });
                assert!(
                    used || variable.event.is_some(),
                    "{} is used",
                    variable.name
                );
            }
        }
    }

    #[test]
    fn config_id_changes_with_any_document() {
        let describe = |name: &str| describe(&Id::of(b"board"), &name.parse().unwrap());
        assert_eq!(describe("kitchen"), describe("kitchen"));
        assert_ne!(describe("kitchen").config_id, describe("hall").config_id);
        let bare = Description::of_board(&Id::of(b"board"), &"kitchen".parse().unwrap());
        let drawn = |scpd: &[u8]| {
            let mut description = bare.clone();
            description.draw_config_id(|_| scpd.to_vec());
            description.config_id
        };
        assert_ne!(drawn(b"one service"), drawn(b"another"));
    }

    #[test]
    fn every_service_has_an_evented_variable() {
        // A service without evented variables must have an empty event URL, and strict clients
        // subscribe to it anyway.
        assert!(topics().iter().all(|topic| !topic.is_empty()));
    }

    #[test]
    fn icons_are_png_of_the_declared_size() {
        for (size, _) in ICONS {
            let bytes = icon(&icon_path(size)).unwrap();
            assert_eq!(&bytes[..8], b"\x89PNG\r\n\x1a\n");
            assert_eq!(&bytes[16..20], size.to_be_bytes());
            assert_eq!(&bytes[20..24], size.to_be_bytes());
        }
        assert!(icon("/icon/49.png").is_none());
    }
}
