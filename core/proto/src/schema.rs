//! The methods of etcd's services with the fields of their messages, for those who translate messages that they do not
//! know: the JSON gateway.
//!
//! Only what etcd's messages use is there: no maps, no floating point numbers, no fields that are optional by name.

/// A method of a service.
#[derive(Debug)]
pub struct Method {
    /// `/package.Service/Method`, as gRPC calls it.
    pub path: &'static str,
    /// What it is asked.
    pub request: &'static Message,
    /// What it answers.
    pub response: &'static Message,
}

impl Method {
    /// Every method of the client API.
    pub fn all() -> &'static [Method] {
        METHODS
    }

    /// The method that gRPC calls `path`.
    pub fn of_path(path: &str) -> Option<&'static Method> {
        METHODS.iter().find(|method| method.path == path)
    }
}

/// The fields of a message, in the order of their numbers.
#[derive(Debug)]
pub struct Message(pub &'static [Field]);

/// A field.
#[derive(Debug)]
pub struct Field {
    /// As in the .proto, `range_end`.
    pub name: &'static str,
    /// On the wire.
    pub number: u32,
    /// What it holds.
    pub kind: Kind,
    /// How often.
    pub label: Label,
}

impl Field {
    /// Whether this is also the field's name in JSON, `rangeEnd`: a letter behind an underscore is a capital.
    pub fn is_json_name(&self, name: &str) -> bool {
        let mut is_behind_underscore = false;
        let camel = self.name.chars().filter_map(|letter| {
            let is_capital = std::mem::replace(&mut is_behind_underscore, letter == '_');
            (letter != '_').then(|| if is_capital { letter.to_ascii_uppercase() } else { letter })
        });
        camel.eq(name.chars())
    }
}

/// How often a field is there.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Label {
    /// Once; absent when it has its default value, unless it is a message.
    One,
    /// Any number of times.
    Many,
    /// Once, unless another field of the same choice is there. The choices of a message are numbered.
    Choice(u8),
}

/// What a field holds.
#[derive(Clone, Copy, Debug)]
#[allow(missing_docs)]
pub enum Kind {
    Bool,
    Int32,
    Int64,
    Uint32,
    Uint64,
    String,
    Bytes,
    /// Names and numbers of its values.
    Enum(&'static [(&'static str, i32)]),
    Message(&'static Message),
}

const fn method(path: &'static str, request: &'static Message, response: &'static Message) -> Method {
    Method { path, request, response }
}

const fn one(name: &'static str, number: u32, kind: Kind) -> Field {
    Field { name, number, kind, label: Label::One }
}

const fn many(name: &'static str, number: u32, kind: Kind) -> Field {
    Field { name, number, kind, label: Label::Many }
}

const fn choice(of: u8, name: &'static str, number: u32, kind: Kind) -> Field {
    Field { name, number, kind, label: Label::Choice(of) }
}

include!("generated/schema.rs");

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_in_json_are_those_of_protobuf() {
        for (name, json) in [
            ("range_end", "rangeEnd"),
            ("ID", "ID"),
            ("remaining_TTL", "remainingTTL"),
            ("prev_kv", "prevKv"),
            ("peerURLs", "peerURLs"),
        ] {
            let field = one(name, 1, Kind::Bool);
            assert!(field.is_json_name(json), "{name}");
            assert!(!field.is_json_name("other") && !field.is_json_name(&json[1..]), "{name}");
        }
    }

    #[test]
    fn a_method_is_found_by_its_path() {
        let put = Method::of_path("/etcdserverpb.KV/Put").unwrap();
        let names: Vec<_> = put.request.0.iter().map(|field| (field.number, field.name)).collect();
        assert_eq!(names[..3], [(1, "key"), (2, "value"), (3, "lease")]);
        assert!(Method::of_path("/etcdserverpb.KV/Nothing").is_none());
    }
}
