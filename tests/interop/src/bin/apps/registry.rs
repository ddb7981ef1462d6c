//! Registers, changes and deletes services in etcd in bursts, as a deployment tool does.

use crate::http;
use crate::user::retry;
use serde_json::json;

const SERVICES: u8 = 12;
const CHANGES_PER_BURST: u32 = 3;

pub struct Registry {
    /// Keeps the bookkeeping of two registries apart.
    pub name: &'static str,
    pub members: Vec<String>,
}

impl Registry {
    /// Changes all services at once, several times each. `keys` gives the key-values of a service at a version.
    /// Returns each service with its final version, or with `None` if it is deleted.
    pub fn burst(
        &self,
        round: u32,
        keys: impl Fn(u8, u32) -> Vec<(String, String)> + Sync,
    ) -> Vec<(u8, Option<u32>)> {
        let (first, keys) = (round * CHANGES_PER_BURST, &keys);
        let last = first + CHANGES_PER_BURST - 1;
        std::thread::scope(|scope| {
            for service in 0..SERVICES {
                scope.spawn(move || {
                    (first..=last).for_each(|version| self.change(service, version, &keys(service, version)));
                });
            }
        });
        (0..SERVICES).map(|service| (service, exists(service, last).then_some(last))).collect()
    }

    /// A counter guards the transaction, so an attempt that has timed out cannot overwrite a later change.
    fn change(&self, service: u8, version: u32, keys: &[(String, String)]) {
        let counter = base64(&format!("counters/{}/{service}", self.name));
        let mut operations = vec![json!({"request_put": {"key": counter}})];
        operations.extend(keys.iter().map(|(key, value)| {
            if exists(service, version) {
                json!({"request_put": {"key": base64(key), "value": base64(value)}})
            } else {
                json!({"request_delete_range": {"key": base64(key)}})
            }
        }));
        let is_next = json!({"key": counter, "target": "VERSION", "version": version});
        let txn = json!({"compare": [is_next], "success": operations});
        let mut members = self.members.iter().cycle().skip(service.into());
        retry("a write to etcd", || {
            http::json(members.next().expect("there are members"), "POST /v3/kv/txn", "", &txn)
        });
    }
}

/// The service that is never deleted.
pub const PERMANENT: u8 = 0;

fn exists(service: u8, version: u32) -> bool {
    service == PERMANENT || !(u32::from(service) + version).is_multiple_of(4)
}

fn base64(text: &str) -> String {
    const ALPHABET: &[u8] = b"ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789+/";
    let encode = |chunk: &[u8]| {
        let bits = (0..3).fold(0, |bits, at| bits << 8 | usize::from(chunk.get(at).copied().unwrap_or(0)));
        [0, 1, 2, 3]
            .map(|at| if at > chunk.len() { '=' } else { ALPHABET[bits >> (18 - 6 * at) & 63].into() })
    };
    text.as_bytes().chunks(3).flat_map(encode).collect()
}
