//! CoreDNS reads its records from etcd at each query. So after a burst, its first answer must have the last address, or NXDOMAIN.

use crate::registry::Registry;
use crate::user::retry;
use crate::{application, urls};
use interop::{Server, free_ports};
use std::net::{Ipv4Addr, UdpSocket};
use std::path::Path;
use std::time::Duration;

const TIMEOUT: Duration = Duration::from_secs(10);
const NOERROR: u8 = 0;
const NXDOMAIN: u8 = 3;

pub struct CoreDns {
    _server: Server,
    port: u16,
    registry: Registry,
}

impl CoreDns {
    pub fn start(program: &Path, directory: &Path, members: &[String]) -> Self {
        let ([port], urls) = (free_ports(), urls(members, " "));
        let config = format!("test:{port} {{\nbind 127.0.0.1\nerrors\netcd {{\nendpoint {urls}\n}}\n}}\n");
        std::fs::write(directory.join("Corefile"), config).expect("the Corefile can be written");
        let registry = Registry { name: "coredns", members: members.to_vec() };
        Self { _server: Server::spawn(application(program, directory), directory), port, registry }
    }

    pub fn round(&self, round: u32) {
        let record = |service, version| {
            let host = serde_json::json!({"host": address(service, version)});
            vec![(format!("/skydns/test/s{service}"), host.to_string())]
        };
        for (service, version) in self.registry.burst(round, record) {
            let resolved = retry("a DNS answer", || self.resolve(&format!("s{service}")));
            assert_eq!(resolved, version.map(|version| address(service, version)), "s{service}.test");
        }
    }

    /// The A record of `label`.test. SERVFAIL is an error, on which a resolver retries.
    fn resolve(&self, label: &str) -> Result<Option<Ipv4Addr>, String> {
        let (one_question, type_a) = ([0, 1, 0, 0, 0, 1, 0, 0, 0, 0, 0, 0], [0, 1, 0, 1]);
        let query = [&one_question[..], &[label.len() as u8], label.as_bytes(), b"\x04test\0", &type_a];
        let mut response = [0; 512];
        let size = UdpSocket::bind((Ipv4Addr::LOCALHOST, 0)).and_then(|socket| {
            socket.set_read_timeout(Some(TIMEOUT))?;
            socket.connect((Ipv4Addr::LOCALHOST, self.port))?;
            socket.send(&query.concat())?;
            socket.recv(&mut response)
        });
        let size = size.map_err(|error| error.to_string())?;
        match response[3] & 0xf {
            NOERROR => {
                assert_eq!(response[6..12], [0, 1, 0, 0, 0, 0], "{label}.test has exactly one record");
                Ok(response[..size].last_chunk().copied().map(<[u8; 4]>::into))
            }
            NXDOMAIN => Ok(None),
            code => Err(format!("response code {code}")),
        }
    }
}

fn address(service: u8, version: u32) -> Ipv4Addr {
    let [.., high, low] = version.to_be_bytes();
    Ipv4Addr::new(127, service, high, low)
}
