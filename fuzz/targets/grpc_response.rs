//! The client's parsers of a gRPC response: its messages and its status.
#![no_main]

use fuzz::Outcome;

fuzz::target!(run, seeds);

fn run(bytes: &[u8]) -> Outcome {
    Outcome::of(client::fuzz_response(bytes))
}

fn seeds() -> Vec<(String, Vec<u8>)> {
    vec![("messages".to_owned(), b"\0\0\0\0\x03abc\0\0\0\0\0\0\0\0\0\x02%2".to_vec())]
}
