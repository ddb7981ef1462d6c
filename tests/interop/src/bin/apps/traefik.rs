//! Traefik watches its routes in etcd. After each burst, every route must come to serve its last version, or 404.

use crate::registry::{PERMANENT, Registry};
use crate::user::retry;
use crate::{application, http};
use interop::{Server, free_ports};
use std::io::{BufRead, BufReader, Write};
use std::net::{SocketAddr, TcpListener, TcpStream};
use std::path::Path;

pub struct Traefik {
    _server: Server,
    address: String,
    backend: SocketAddr,
    registry: Registry,
}

impl Traefik {
    pub fn start(program: &Path, directory: &Path, members: &[String]) -> Self {
        let [port] = free_ports();
        let (address, mut command) = (format!("127.0.0.1:{port}"), application(program, directory));
        command.args([
            "--global.checkNewVersion=false",
            "--global.sendAnonymousUsage=false",
            "--log.level=INFO",
            "--providers.providersThrottleDuration=100ms",
            &format!("--entryPoints.web.address={address}"),
            &format!("--providers.etcd.endpoints={}", members.join(",")),
        ]);
        let listener = TcpListener::bind("127.0.0.1:0").expect("a port is free");
        let backend = listener.local_addr().expect("a listener has an address");
        std::thread::spawn(move || {
            for stream in listener.incoming().flatten() {
                std::thread::spawn(move || echo_path(&stream));
            }
        });
        let registry = Registry { name: "traefik", members: members.to_vec() };
        Self { _server: Server::spawn(command, directory), address, backend, registry }
    }

    pub fn round(&self, round: u32) {
        let get = |service| http::send(&self.address, &format!("GET /s{service}"), "", "");
        for (service, version) in self.registry.burst(round, |service, version| self.keys(service, version)) {
            retry(&format!("route {service} at version {version:?}"), || {
                let permanent = get(PERMANENT);
                assert!(round == 0 || matches!(permanent, Ok((200, _))), "a route is lost: {permanent:?}");
                match (get(service)?, version) {
                    ((200, path), Some(version)) if path == format!("/v{version}/s{service}") => Ok(()),
                    ((404, _), None) => Ok(()),
                    (response, _) => Err(format!("Traefik responds with {response:?}")),
                }
            });
        }
    }

    fn keys(&self, service: u8, version: u32) -> Vec<(String, String)> {
        let name = format!("s{service}");
        let key = |kind, option| format!("traefik/http/{kind}/{name}/{option}");
        vec![
            (key("routers", "rule"), format!("Path(`/{name}`)")),
            (key("routers", "service"), name.clone()),
            (key("routers", "middlewares/0"), name.clone()),
            (key("middlewares", "addPrefix/prefix"), format!("/v{version}")),
            (key("services", "loadBalancer/servers/0/url"), format!("http://{}", self.backend)),
        ]
    }
}

/// The backend of all routes.
fn echo_path(mut stream: &TcpStream) -> std::io::Result<()> {
    let lines = BufReader::new(stream).lines().map_while(Result::ok);
    let head: String = lines.take_while(|line| !line.is_empty()).collect();
    let path = head.split(' ').nth(1).unwrap_or_default();
    write!(stream, "HTTP/1.0 200 OK\r\nContent-Length: {}\r\n\r\n{path}", path.len())
}
