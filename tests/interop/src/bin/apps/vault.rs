//! Two Vault servers keep their secrets and their HA lock in etcd. Every acknowledged write must be readable, and the lock
//! must stay with the active server until that is killed.

use crate::user::retry;
use crate::{application, http, urls};
use interop::{Server, free_ports};
use serde_json::{Value, json};
use std::collections::BTreeMap;
use std::path::Path;

/// Vault's default.
pub const LOCK_TTL_SECONDS: u64 = 15;
const SECRETS_PER_ROUND: u32 = 4;

pub struct Vault {
    active: Node,
    standby: Node,
    /// It changes if the active server loses the lock, even if it gets it back.
    active_time: Value,
    /// The acknowledged secrets by name; `None` after a deletion.
    secrets: BTreeMap<String, Option<Value>>,
}

impl Vault {
    pub fn start(program: &Path, directory: &Path, members: &[String]) -> Self {
        let [mut active, mut standby] = [(); 2].map(|()| Node::start(program, directory, members));
        let keys = active.call("PUT", "sys/init", &json!({"secret_shares": 1, "secret_threshold": 1}));
        let leader = format!("http://{}", active.address);
        for node in [&mut active, &mut standby] {
            let token = keys["root_token"].as_str().expect("Vault returns a root token");
            node.headers = format!("X-Vault-Token: {token}\r\n");
            node.call("PUT", "sys/unseal", &json!({"key": keys["keys"][0]}));
            node.await_leader(&leader);
        }
        active.call("POST", "sys/mounts/secret", &json!({"type": "kv"}));
        let active_time = active.leader()["active_time"].take();
        assert!(active_time.is_string());
        Self { active, standby, active_time, secrets: BTreeMap::new() }
    }

    pub fn round(&mut self, round: u32) {
        for number in 0..SECRETS_PER_ROUND {
            // The standby forwards to the server that the lock names.
            let node = if number % 2 == 0 { &self.active } else { &self.standby };
            // A write that has failed may still take effect, so its name is not used again.
            let mut attempt = 0;
            let (name, mut secret) = retry("a write to Vault", || {
                attempt += 1;
                let name = format!("secret/{round}-{number}-{attempt}");
                let secret = json!({"password": name.repeat(20)});
                node.try_call("PUT", &name, &secret).map(|_| (name, Some(secret)))
            });
            if number == 0 {
                node.call("DELETE", &name, &json!({}));
                secret = None;
            }
            assert_eq!(node.read(&name), secret, "{name}");
            self.secrets.insert(name, secret);
        }
        let (active, standby) = (self.active.leader(), self.standby.leader());
        assert!(
            active["is_self"] == true && active["active_time"] == self.active_time,
            "the active server has lost the lock: {active}"
        );
        assert_eq!(
            standby["leader_address"], active["leader_address"],
            "the servers disagree about the lock"
        );
    }

    /// Kills the active server. The standby must get the lock, and have all secrets.
    pub fn fail_over(self) {
        self.active.server.kill();
        self.standby.await_leader(&format!("http://{}", self.standby.address));
        let listed = self.standby.call("LIST", "secret", &json!({}));
        let listed = listed["data"]["keys"].as_array().expect("Vault lists keys");
        for (name, secret) in &self.secrets {
            assert_eq!(self.standby.read(name), *secret, "{name}");
            assert_eq!(listed.contains(&json!(name.strip_prefix("secret/"))), secret.is_some(), "{name}");
        }
        println!("ok: Vault's standby has the lock, and all {} secrets and deletions", self.secrets.len());
    }
}

struct Node {
    server: Server,
    address: String,
    headers: String,
}

impl Node {
    fn start(program: &Path, directory: &Path, members: &[String]) -> Self {
        let [address, cluster_address] = free_ports().map(|port| format!("127.0.0.1:{port}"));
        let config = json!({
            "storage": {"etcd": {
                "address": urls(members, ","), "ha_enabled": "true", "lock_timeout": format!("{LOCK_TTL_SECONDS}s"),
            }},
            "listener": {"tcp": {"address": address, "cluster_address": cluster_address, "tls_disable": true}},
            "api_addr": format!("http://{address}"),
            "cluster_addr": format!("https://{cluster_address}"),
            // Each read must reach etcd.
            "disable_cache": true,
            "disable_mlock": true,
        });
        let file = directory.join(format!("vault-{address}.json"));
        std::fs::write(&file, config.to_string()).expect("the configuration can be written");
        let mut command = application(program, directory);
        command.args(["server", "-config"]).arg(file).envs([
            ("CHECKPOINT_DISABLE", "1"),
            ("OPTOUT_LICENSE_REPORTING", "true"),
            // The Snowflake driver in Vault would query the metadata services of clouds.
            ("SNOWFLAKE_DISABLE_PLATFORM_DETECTION", "true"),
        ]);
        let mut server = Server::spawn(command, directory);
        server.wait_for("Vault server started");
        Self { server, address, headers: String::new() }
    }

    fn try_call(&self, method: &str, path: &str, body: &Value) -> Result<Value, String> {
        http::json(&self.address, &format!("{method} /v1/{path}"), &self.headers, body)
    }

    fn call(&self, method: &str, path: &str, body: &Value) -> Value {
        retry("Vault", || self.try_call(method, path, body))
    }

    fn read(&self, name: &str) -> Option<Value> {
        retry(name, || match http::send(&self.address, &format!("GET /v1/{name}"), &self.headers, "")? {
            (200, body) => Ok(Some(body.parse::<Value>().map_err(|error| error.to_string())?["data"].take())),
            (404, _) => Ok(None),
            other => Err(format!("{other:?}")),
        })
    }

    fn leader(&self) -> Value {
        self.call("GET", "sys/leader", &json!({}))
    }

    fn await_leader(&self, url: &str) {
        retry(&format!("{url} to get Vault's lock"), || {
            let leader = self.leader();
            if leader["leader_address"] == url { Ok(()) } else { Err(leader.to_string()) }
        });
    }
}
