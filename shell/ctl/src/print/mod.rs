//! Responses in the five output formats. Those about keys are in `cli`, because `etcdutl` prints them too.

mod events;

pub(crate) use cli::responses::{Format, Style, answer};
pub(crate) use events::watched;
pub(crate) use fields::{header as fields_header, line as fields_line};
pub(crate) use json::{
    Object, array, base64, header as json_header, header_object, hex_header as json_hex_header,
    strings as json_strings,
};

use cli::format::Table;
use cli::responses::{fields, json, simple};
use prost::Message;
use proto::etcdserverpb::ResponseHeader;

/// An answer that has nothing but a header; `simple` is what people read.
///
/// # Panics
/// If the format is not one of [`Format::OF_KEYS`].
pub(crate) fn acknowledgement(
    response: &impl Message,
    header: Option<ResponseHeader>,
    style: Style,
    simple: &str,
) -> Vec<u8> {
    match style.format {
        Format::Simple => simple.as_bytes().to_vec(),
        Format::Fields => fields_header(header, style.is_hex).into_bytes(),
        Format::Json => {
            (Object::new().optional("header", header.as_ref().map(json_header)).finish() + "\n").into_bytes()
        }
        Format::Protobuf => response.encode_to_vec(),
        Format::Table => panic!("the command has not refused the format table"),
    }
}

/// Rows one a line, cells separated by commas.
pub(crate) fn comma_lines(rows: &[Vec<String>]) -> String {
    rows.iter().map(|row| row.join(", ") + "\n").collect()
}

/// Rows in a box.
pub(crate) fn table(headers: &[&str], rows: &[Vec<String>]) -> String {
    let mut table = Table::new(headers);
    rows.iter().for_each(|row| table.push(row.iter().cloned()));
    table.draw()
}
