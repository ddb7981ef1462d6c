//! Bytes as the file of `etcdctl import`, and as a key and value that `etcdctl export` writes.
#![no_main]

use fuzz::Outcome;
use keyset::format::{self, Error, Reader};
use proto::mvccpb::KeyValue;
use stdx::text::is_invisible;

fuzz::target!(run, seeds);

fn run(input: &[u8]) -> Outcome {
    let (key, value) = input.split_at(input.len().div_ceil(2));
    if !key.is_empty() {
        let kv = KeyValue { key: key.to_vec().into(), value: value.to_vec().into(), ..KeyValue::default() };
        check_round_trip(key[..key.len() / 2].to_vec(), vec![kv]);
    }
    match read(input) {
        Ok((prefix, keys)) => {
            assert!(keys.iter().all(|kv| !kv.key.is_empty() && kv.key.starts_with(&prefix)));
            check_round_trip(prefix, keys);
            Outcome::Accepted
        }
        Err(error) => {
            assert!(!error.to_string().contains(is_invisible));
            Outcome::Refused
        }
    }
}

fn read(input: &[u8]) -> Result<(Vec<u8>, Vec<KeyValue>), Error> {
    let mut reader = Reader::new(input)?;
    let keys = std::iter::from_fn(|| reader.next_key().transpose()).collect::<Result<_, _>>()?;
    Ok((reader.prefix().to_vec(), keys))
}

fn check_round_trip(prefix: Vec<u8>, keys: Vec<KeyValue>) {
    let mut text = format::header(&prefix);
    keys.iter().for_each(|kv| format::push_line(&mut text, kv));
    assert!(read(text.as_bytes()).is_err(), "a file without its last line is truncated");
    text.push_str(format::END);
    assert_eq!(text.matches(is_invisible).count(), keys.len() + 2, "only line feeds are invisible");
    assert_eq!(read(text.as_bytes()), Ok((prefix, keys)));
}

fn seeds() -> Vec<(String, Vec<u8>)> {
    let seeds = [
        ("plain", "@etcd-export 1\n@prefix /a/\n/a/b = {\"c\": 1}\n/a/l lease=00ff = x\n@end\n"),
        ("quoted", "@etcd-export 1\n@prefix \"\"\n\"a b\\xff\" = \"\\n\\u202e\\\"\"\n@end\n"),
        ("edited", "\u{feff}# note\r\n@etcd-export 1\r\n@prefix a\r\n\r\n  ab\t=\r\n@end"),
    ];
    seeds.map(|(name, text)| (name.into(), text.into())).into()
}
