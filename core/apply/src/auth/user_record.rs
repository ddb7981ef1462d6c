//! A user's record in the backend. Unlike the generated code, this handles role names that are not UTF-8 and unknown
//! fields that Go has copied from a client's request.

use crate::auth::name;
use bytes::Bytes;
use prost::{Message, encoding};
use proto::authpb::{User, UserAddOptions};
use proto::lenient::{Value, fields};

const NAME: u32 = 1;
const PASSWORD: u32 = 2;
const ROLES: u32 = 3;
const OPTIONS: u32 = 4;
const OPTIONS_NO_PASSWORD: u32 = 1;

/// `None` if the record is malformed.
pub(crate) fn decode(record: Bytes) -> Option<User> {
    let mut user = User::default();
    for field in fields(record)? {
        match field {
            (NAME, Value::Bytes(name)) => user.name = name,
            (PASSWORD, Value::Bytes(password)) => user.password = password,
            (ROLES, Value::Bytes(role)) => user.roles.push(name::from_bytes(&role).into_owned()),
            (OPTIONS, Value::Bytes(options)) => {
                let no_password = fields(options)?.contains(&(OPTIONS_NO_PASSWORD, Value::Varint(1)));
                user.options = Some(UserAddOptions { no_password });
            }
            (NAME..=OPTIONS, Value::Varint(_)) => return None,
            _ => {}
        }
    }
    Some(user)
}

pub(crate) fn encode(user: &User) -> Vec<u8> {
    let head = User { name: user.name.clone(), password: user.password.clone(), ..User::default() };
    let mut record = head.encode_to_vec();
    for role in &user.roles {
        encoding::bytes::encode(ROLES, &name::to_bytes(role).into_owned(), &mut record);
    }
    if let Some(options) = &user.options {
        encoding::message::encode(OPTIONS, options, &mut record);
    }
    record
}
