//! Descriptions of the messages, and the macros that declare a message together with its
//! description.
//!
//! The check of a request's size and the JSON mapping both interpret these tables, so neither adds
//! code for each message.

/// A message of etcd's API.
pub trait Message: prost::Message + Default {
    /// The message's name and fields.
    fn schema() -> &'static Schema;
}

/// The name and the fields of a message.
#[derive(Debug)]
pub struct Schema {
    pub(super) name: &'static str,
    pub(super) fields: &'static [Field],
    /// The members of the message's `oneof`, if it has one.
    pub(super) alternatives: &'static [Field],
}

impl Schema {
    pub(super) fn all_fields(&self) -> impl Iterator<Item = &'static Field> + use<> {
        self.fields.iter().chain(self.alternatives)
    }

    pub(super) fn field(&self, tag: u32) -> Option<&'static Field> {
        self.all_fields().find(|field| u32::from(field.tag) == tag)
    }
}

#[derive(Debug)]
pub(super) struct Field {
    pub tag: u8,
    /// The name in etcd's `.proto` file.
    pub name: &'static str,
    pub kind: Kind,
    pub is_repeated: bool,
}

#[derive(Clone, Copy, Debug)]
pub(super) enum Kind {
    Int64,
    Uint64,
    Bool,
    /// The names of the values 0, 1, 2 and so on.
    Enumeration(&'static [&'static str]),
    Bytes,
    String,
    /// A function, because a transaction contains transactions.
    Message(fn() -> &'static Schema),
}

/// The Rust type of a field that holds one or more messages.
pub(super) trait Container {
    type Item: Message;
}

impl<M: Message> Container for Option<M> {
    type Item = M;
}

impl<M: Message> Container for Vec<M> {
    type Item = M;
}

/// Declares messages. A field is `TAG name "NAME IN ETCD": RustType = protobuf_type repeated`. The
/// second name is given only if it differs from the first.
macro_rules! messages {
    ($(
        $(#[$doc:meta])*
        $message:ident {
            $(
                $(#[$field_doc:meta])*
                $tag:literal $name:ident $($proto_name:literal)?: $type:ty
                    = $kind:ident $(($enumeration:ident))? $($label:ident)?,
            )*
        } $(+ oneof $oneof_name:ident: $oneof:ident = $tags:tt)?
    )*) => {$(
        $(#[$doc])*
        #[derive(Clone, PartialEq, prost::Message)]
        pub struct $message {
            $(
                $(#[$field_doc])*
                #[prost($kind $(($enumeration))?, $($label,)? tag = $tag)]
                pub $name: $type,
            )*
            $(
                #[doc = concat!("One [`", stringify!($oneof), "`], if the sender set any.")]
                #[prost(oneof($oneof), tags = $tags)]
                pub $oneof_name: Option<$oneof>,
            )?
        }

        impl Message for $message {
            fn schema() -> &'static Schema {
                static SCHEMA: Schema = Schema {
                    name: stringify!($message),
                    fields: &[$(Field {
                        tag: $tag,
                        name: [$($proto_name,)? stringify!($name)][0],
                        kind: kind!($kind $(($enumeration))?, $type),
                        is_repeated: !stringify!($($label)?).is_empty(),
                    }),*],
                    alternatives: [$($oneof::FIELDS,)? &[] as &[Field]][0],
                };
                &SCHEMA
            }
        }
    )*};
}

/// Declares the enums that hold a `oneof`. A member is `TAG "NAME IN ETCD" Variant(RustType) =
/// protobuf_type`.
macro_rules! oneofs {
    ($(
        $(#[$doc:meta])*
        $oneof:ident {
            $(
                $(#[$variant_doc:meta])*
                $tag:literal $name:literal $variant:ident($type:ty) = $kind:ident,
            )*
        }
    )*) => {$(
        $(#[$doc])*
        #[derive(Clone, PartialEq, prost::Oneof)]
        pub enum $oneof {
            $(
                $(#[$variant_doc])*
                #[prost($kind, tag = $tag)]
                $variant($type),
            )*
        }

        impl $oneof {
            const FIELDS: &[Field] = &[$(Field {
                tag: $tag,
                name: $name,
                kind: kind!($kind, Option<$type>),
                is_repeated: false,
            }),*];
        }
    )*};
}

/// Declares enumerations. Their values must be 0, 1, 2 and so on, in this order.
macro_rules! enumerations {
    ($(
        $(#[$doc:meta])*
        $enumeration:ident {
            $($(#[$variant_doc:meta])* $value:literal $name:literal $variant:ident,)*
        }
    )*) => {$(
        $(#[$doc])*
        #[derive(Clone, Copy, Debug, PartialEq, Eq, prost::Enumeration)]
        #[repr(i32)]
        pub enum $enumeration {
            $($(#[$variant_doc])* $variant = $value,)*
        }

        impl $enumeration {
            const NAMES: &[&str] = &[$($name),*];
        }
    )*};
}

#[rustfmt::skip]
macro_rules! kind {
    (int64, $type:ty) => { Kind::Int64 };
    (uint64, $type:ty) => { Kind::Uint64 };
    (bool, $type:ty) => { Kind::Bool };
    (enumeration($name:ident), $type:ty) => { Kind::Enumeration($name::NAMES) };
    (bytes, $type:ty) => { Kind::Bytes };
    (string, $type:ty) => { Kind::String };
    (message, $type:ty) => { Kind::Message(<$type as Container>::Item::schema) };
}

pub(super) use {enumerations, kind, messages, oneofs};
