//! Bytes as tokens that somebody shows.
//!
//! The first byte of an input says what the rest is: a web token, the claims of one that is signed, or what becomes of
//! simple tokens one after the other, which must be what a plain list of them says.
#![no_main]

use apply::auth::Tokens as SimpleTokens;
use base64::prelude::{BASE64_URL_SAFE_NO_PAD, Engine as _};
use fuzz::Outcome;
use sha2::{Digest as _, Sha256};
use std::time::Duration;
use stdx::Instant;

fuzz::target!(run, seeds);

const SECRET: &[u8; 6] = b"secret";
const NOW: Duration = Duration::from_secs(1_800_000_000);
/// How long a simple token lives unused.
const LIFE: u64 = 10;

fn run(input: &[u8]) -> Outcome {
    match input.split_first() {
        Some((0, token)) => web_token(&String::from_utf8_lossy(token)),
        Some((1, claims)) => web_token(&signed(claims)),
        Some((_, steps)) => simple_tokens(steps),
        None => Outcome::Refused,
    }
}

/// A valid one says the same when it is made anew.
fn web_token(token: &str) -> Outcome {
    let tokens = server::jwt::Tokens::with_secret(SECRET);
    let Ok(claims) = tokens.verify(token, NOW) else { return Outcome::Refused };
    let again = tokens.sign(&claims, NOW).expect("there is a secret");
    let read = tokens.verify(&again, NOW).expect("our own tokens are valid");
    assert_eq!(read.user, claims.user);
    Outcome::Accepted
}

/// A token with these claims. Source of the signature: RFC 2104.
fn signed(claims: &[u8]) -> String {
    let encode = |part: &[u8]| BASE64_URL_SAFE_NO_PAD.encode(part);
    let text = format!("{}.{}", encode(br#"{"alg":"HS256"}"#), encode(claims));
    let pad = |with: u8| {
        let mut block = [with; 64];
        block.iter_mut().zip(SECRET).for_each(|(byte, letter)| *byte ^= letter);
        block
    };
    let inner = Sha256::new().chain_update(pad(0x36)).chain_update(&text).finalize();
    let signature = Sha256::new().chain_update(pad(0x5c)).chain_update(inner).finalize();
    format!("{text}.{}", encode(&signature))
}

/// Each byte is a step: what happens, and to which token or user.
fn simple_tokens(steps: &[u8]) -> Outcome {
    let tokens = SimpleTokens::new(Duration::from_nanos(LIFE));
    let mut known: Vec<(String, String, u64)> = Vec::new();
    let mut now = 0;
    for step in steps {
        let (token, user) = (format!("t.{}", step / 8), format!("u{}", step / 8 % 4));
        match step % 8 {
            0 | 1 => {
                known.retain(|(other, ..)| *other != token);
                known.push((token.clone(), user.clone(), now + LIFE));
                tokens.add(token, user, Instant::from_nanos(now));
            }
            2 => {
                known.retain(|(_, of, _)| *of != user);
                tokens.forget(&user);
            }
            3 => now += u64::from(step / 8),
            4 if *step == 4 => {
                known.clear();
                tokens.clear();
            }
            _ => {
                let found = known.iter_mut().find(|(other, _, end)| *other == token && *end > now);
                let expected = found.map(|(_, user, end)| {
                    *end = now + LIFE;
                    user.clone()
                });
                assert_eq!(tokens.user(&token, Instant::from_nanos(now)), expected, "{token} at {now}");
            }
        }
    }
    Outcome::Accepted
}

fn seeds() -> Vec<(String, Vec<u8>)> {
    let claims = br#"{"username":"alice","revision":3,"exp":1900000000,"nbf":1.5e9}"#;
    vec![
        ("token".into(), [&[0], signed(claims).as_bytes()].concat()),
        ("claims".into(), [&[1], &claims[..]].concat()),
        ("steps".into(), vec![2, 8, 13, 16, 43, 13, 21, 10, 13, 4]),
    ]
}
