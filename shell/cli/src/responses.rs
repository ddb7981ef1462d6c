//! Responses about keys in the output formats of `etcdctl`, for it and `etcdutl snapshot get`.

pub mod fields;
pub mod json;
pub mod simple;

use crate::Failure;
use prost::Message;
use proto::etcdserverpb::response_op::Response;

/// An output format.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Format {
    /// For people.
    Simple,
    /// One JSON document a line.
    Json,
    /// `"Name" : value` lines.
    Fields,
    /// A box.
    Table,
    /// The bytes of the answer.
    Protobuf,
}

impl Format {
    /// What commands about keys can print.
    pub const OF_KEYS: [Self; 4] = [Self::Simple, Self::Json, Self::Fields, Self::Protobuf];
    /// What commands that change something about the cluster can print.
    pub const OF_CHANGES: [Self; 3] = [Self::Simple, Self::Json, Self::Protobuf];
    /// What commands about endpoints can print.
    pub const OF_ENDPOINTS: [Self; 4] = [Self::Simple, Self::Json, Self::Fields, Self::Table];
    /// For commands that print the same in all of them, and lists of members.
    pub const ALL: [Self; 5] = [Self::Simple, Self::Json, Self::Fields, Self::Table, Self::Protobuf];

    /// The format of that name.
    pub fn parse(name: &str) -> Option<Self> {
        Self::ALL.into_iter().find(|format| format.name() == name)
    }

    /// The format of that name, which must be among the `supported` ones.
    ///
    /// # Errors
    /// The name is unknown or not supported.
    pub fn among(name: &str, supported: &[Self]) -> Result<Self, Failure> {
        let format = Self::parse(name).ok_or_else(|| Failure::feature("unsupported output format"))?;
        if !supported.contains(&format) {
            return Err(Failure::feature(format!("{name} not supported as output format")));
        }
        Ok(format)
    }

    /// Its name in flags and messages.
    pub fn name(self) -> &'static str {
        match self {
            Self::Simple => "simple",
            Self::Json => "json",
            Self::Fields => "fields",
            Self::Table => "table",
            Self::Protobuf => "protobuf",
        }
    }
}

/// How answers are printed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Style {
    /// The format.
    pub format: Format,
    /// Keys, values or identities in hexadecimal, as the format has it.
    pub is_hex: bool,
    /// Values without their keys, in the format simple.
    pub is_value_only: bool,
}

/// An answer about keys, line feeds included.
///
/// # Panics
/// If the format is not one of [`Format::OF_KEYS`].
pub fn answer(response: &Response, style: Style) -> Vec<u8> {
    match style.format {
        Format::Simple => simple::answer(response, style),
        Format::Fields => fields::answer(response, style.is_hex).into_bytes(),
        Format::Json => (json::answer(response) + "\n").into_bytes(),
        Format::Protobuf => match response {
            Response::ResponseRange(response) => response.encode_to_vec(),
            Response::ResponsePut(response) => response.encode_to_vec(),
            Response::ResponseDeleteRange(response) => response.encode_to_vec(),
            Response::ResponseTxn(response) => response.encode_to_vec(),
        },
        Format::Table => panic!("the command has not refused the format table"),
    }
}
