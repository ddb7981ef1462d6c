//! The resolver against its own files and two name servers on loopback.

use super::files::Config;
use super::*;
use hickory_proto::rr::rdata::{CNAME, PTR, SRV};
use hickory_proto::rr::{Name, RData, Record, RecordType};
use std::time::Duration;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, UdpSocket};

#[derive(Clone)]
enum Reply {
    Data(Vec<RData>),
    Code(ResponseCode),
    Silence,
    DropsAaaa,
    RejectsEdns,
}

#[derive(Default)]
struct Zone {
    replies: HashMap<String, Reply>,
    /// The names of all queries but AAAA.
    asked: Vec<String>,
}

impl Zone {
    fn respond(&mut self, request: &[u8]) -> Option<Vec<u8>> {
        let mut message = Message::from_vec(request).unwrap().into_response();
        let (name, kind) = (message.queries[0].name.clone(), message.queries[0].query_type);
        self.asked.extend((kind != RecordType::AAAA).then(|| name.to_ascii()));
        let (code, data) = match self.replies.get(&name.to_ascii()).cloned() {
            None => (ResponseCode::NXDomain, vec![]),
            Some(Reply::Code(code)) => (code, vec![]),
            Some(Reply::Data(data)) => (ResponseCode::NoError, data),
            Some(Reply::Silence) => return None,
            Some(Reply::DropsAaaa) if kind == RecordType::AAAA => return None,
            Some(Reply::RejectsEdns) if message.edns.is_some() => (ResponseCode::FormErr, vec![]),
            Some(_) => (ResponseCode::NoError, vec![ip(1).into()]),
        };
        (message.metadata.response_code, message.metadata.recursion_available) = (code, true);
        let data = data.into_iter().filter(|data| [kind, RecordType::CNAME].contains(&data.record_type()));
        message.add_answers(data.map(|data| Record::from_rdata(name.clone(), 3600, data)));
        message.to_vec().ok()
    }
}

async fn serve(udp: UdpSocket, tcp: TcpListener, zone: Arc<Mutex<Zone>>) -> io::Result<()> {
    let mut buffer = [0; 512];
    loop {
        tokio::select! {
            Ok((len, client)) = udp.recv_from(&mut buffer) => {
                let Some(mut response) = zone.lock().respond(&buffer[..len]) else { continue };
                // Strays come first: an NXDOMAIN with another ID, and one for another name.
                for byte in [0, 13] {
                    let mut stray = buffer[..len].to_vec();
                    (stray[byte], stray[2], stray[3]) = (stray[byte] ^ 1, 0x81, 0x83);
                    udp.send_to(&stray, client).await?;
                }
                if response.len() > 512 {
                    response.truncate(511);
                    response[2] |= 2;
                }
                udp.send_to(&response, client).await?;
            }
            Ok((mut stream, _)) = tcp.accept() => {
                let mut request = vec![0; stream.read_u16().await?.into()];
                stream.read_exact(&mut request).await?;
                let response = zone.lock().respond(&request).unwrap();
                stream.write_u16(response.len().try_into().unwrap()).await?;
                stream.write_all(&response).await?;
            }
        }
    }
}

struct Site {
    resolver: Resolver,
    zones: [Arc<Mutex<Zone>>; 2],
}

impl Site {
    async fn new(options: &str) -> Self {
        let bind = async |host, port| {
            let tcp = TcpListener::bind((ip(host), port)).await?;
            io::Result::Ok((UdpSocket::bind(tcp.local_addr()?).await?, tcp))
        };
        for _ in 0..100 {
            let Ok(first) = bind(1, 0).await else { continue };
            let port = first.0.local_addr().unwrap().port();
            let Ok(second) = bind(2, port).await else { continue };
            let zones = [first, second].map(|(udp, tcp)| {
                let zone = Arc::default();
                tokio::spawn(serve(udp, tcp, Arc::clone(&zone)));
                zone
            });
            let directory = std::env::temp_dir().join(format!("oxetcd-dns-{}-{port}", std::process::id()));
            std::fs::create_dir_all(&directory).unwrap();
            let site = Self { resolver: Resolver::new(directory, port), zones };
            site.write("resolv.conf", format!("nameserver 127.0.0.1\nnameserver 127.0.0.2\n{options}"));
            return site;
        }
        panic!("no port is free on both addresses")
    }

    fn write(&self, file: &str, text: impl AsRef<[u8]>) {
        std::fs::write(self.resolver.0.directory.join(file), text).unwrap();
    }

    fn set(&self, server: usize, name: &str, reply: Reply) {
        self.zones[server].lock().replies.insert(name.into(), reply);
    }

    fn asked(&self, server: usize) -> Vec<String> {
        std::mem::take(&mut self.zones[server].lock().asked)
    }

    /// The sorted addresses, or the error without the port.
    async fn host(&self, name: &str) -> String {
        let lookup = tokio::time::timeout(Duration::from_secs(60), self.resolver.lookup_host(name));
        match lookup.await.unwrap() {
            Ok(mut found) => {
                found.sort();
                found.iter().map(|address| address.ip().to_string()).collect::<Vec<_>>().join(" ")
            }
            Err(error) => error.to_string().replace(&format!(":{}", self.resolver.0.port), ""),
        }
    }
}

impl Drop for Site {
    fn drop(&mut self) {
        std::fs::remove_dir_all(&self.resolver.0.directory).unwrap();
    }
}

fn ip(last: u8) -> IpAddr {
    [127, 0, 0, last].into()
}

fn a(last: u8) -> Reply {
    Reply::Data(vec![ip(last).into()])
}

fn name(text: &str) -> Name {
    Name::from_labels(text.split('.').map(str::as_bytes)).unwrap()
}

#[tokio::test]
async fn changed_records_and_files_take_effect_at_once() {
    let (site, host) = (Site::new("").await, "etcd_1.test.");
    site.set(1, host, a(4));
    assert_eq!(site.host(host).await, "lookup etcd_1.test. on 127.0.0.1: no such host");
    assert_eq!(site.resolver.has_host(host).await, Some(false));
    site.set(0, host, a(1));
    assert_eq!(site.host(host).await, "127.0.0.1");
    let alias = RData::CNAME(CNAME(name("b.test")));
    site.set(0, host, Reply::Data(vec![alias, ip(2).into(), ip(3).into(), lookup::LOOPBACK[1].ip().into()]));
    assert_eq!(site.host(host).await, "127.0.0.2 127.0.0.3 ::1");
    site.write("resolv.conf", "nameserver 127.0.0.2\noptions use-vc single-request");
    assert_eq!(site.host(host).await, "127.0.0.4");
    site.write(
        "hosts",
        b"\xff\nbad etcd_1.test\n127.0.0.5\tx ETCD_1.test\r\n127.0.0.6 y #etcd_1.test\n::1 etcd_1.test.",
    );
    assert_eq!(site.host(host).await, "127.0.0.5 ::1");
}

#[tokio::test]
async fn nsswitch_orders_the_sources() {
    let site = Site::new("").await;
    site.write("hosts", "127.0.0.1 both.test file.test");
    site.set(0, "both.test.", a(2));
    site.set(0, "dns.test.", a(2));
    for (modules, both, has_file, has_dns) in [
        ("", 1, true, true),
        ("dns files", 2, true, true),
        ("files [NOTFOUND=return] # dns", 1, true, false),
        ("dns", 2, false, true),
        ("mymachines resolve [!UNAVAIL=return] files dns", 1, true, true),
        ("files resolve", 1, true, true),
    ] {
        site.write("nsswitch.conf", format!("passwd: sss\nhosts:\t{modules}"));
        assert_eq!(site.host("both.test").await, ip(both).to_string(), "{modules}");
        assert_eq!(site.host("file.test").await == "127.0.0.1", has_file, "{modules}");
        assert_eq!(site.host("dns.test").await == "127.0.0.2", has_dns, "{modules}");
    }
}

#[tokio::test]
async fn localhost_and_malformed_names_cause_no_query() {
    let site = Site::new("").await;
    assert_eq!(site.host("LocalHost.").await, "127.0.0.1 ::1");
    for bad in ["", "a..b", "a b", "127.1", &"a".repeat(64), &"a.".repeat(200)] {
        assert_eq!(site.host(bad).await, format!("lookup {bad}: no such host"));
    }
    assert!(site.asked(0).is_empty());
}

#[tokio::test]
async fn the_search_follows_ndots_and_survives_failures() {
    let site = Site::new("search x.test . y.test.\noptions ndots:2 attempts:1").await;
    for (host, order) in [
        ("a.b", "a.b.x.test. a.b.y.test. a.b."),
        ("a.b.c", "a.b.c. a.b.c.x.test. a.b.c.y.test."),
        ("a.", "a."),
    ] {
        site.resolver.lookup_services(host).await.unwrap_err();
        assert_eq!(site.asked(0).join(" "), order);
    }
    site.set(0, "m.x.test.", Reply::Code(ResponseCode::Refused));
    site.set(1, "m.x.test.", Reply::Code(ResponseCode::ServFail));
    assert_eq!(site.host("m").await, "lookup m on 127.0.0.2: server misbehaving");
    assert_eq!(site.resolver.has_host("m").await, None);
    site.set(0, "m.y.test.", a(9));
    assert_eq!(site.host("m").await, "127.0.0.9");
}

#[tokio::test]
async fn a_dead_name_server_is_waited_for_once_and_keeps_its_place() {
    let site = Site::new("options timeout:1").await;
    site.set(0, "m.", Reply::Silence);
    site.set(1, "m.", a(2));
    tokio::time::timeout(Duration::ZERO, site.host("m.")).await.unwrap_err();
    assert_eq!(site.host("m.").await, "127.0.0.2");
    assert_eq!(site.asked(0), ["m."], "the retry shares the abandoned lookup");
    site.write("resolv.conf", "nameserver 127.0.0.1\nnameserver 127.0.0.2\noptions timeout:999");
    assert_eq!(site.host("m.").await, "127.0.0.2");
    assert_eq!(site.asked(0), ["m."]);
}

#[tokio::test]
async fn a_timeout_names_the_server() {
    let site = Site::new("").await;
    site.write("resolv.conf", "nameserver 127.0.0.1\noptions timeout:1 attempts:2");
    site.set(0, "m.", Reply::Silence);
    assert_eq!(site.host("m.").await, "lookup m. on 127.0.0.1: i/o timeout");
    assert_eq!(site.asked(0).len(), 2);
}

#[tokio::test]
async fn a_closed_port_dropped_aaaa_and_missing_edns_cost_no_timeout() {
    let site = Site::new("").await;
    site.write("resolv.conf", "nameserver 127.0.0.3\nnameserver 127.0.0.1\noptions timeout:999");
    for reply in [Reply::DropsAaaa, Reply::RejectsEdns] {
        site.set(0, "m.", reply);
        assert_eq!(site.host("m.").await, "127.0.0.1");
    }
}

#[tokio::test]
async fn a_response_cut_within_a_record_is_fetched_over_tcp() {
    let site = Site::new("").await;
    let srv = |priority, host| RData::SRV(SRV::new(priority, 5, 80, name(host)));
    let records = (0..60).rev().map(|priority| srv(priority, "m_1.test")).chain([srv(0, "a,b=c.test")]);
    site.set(0, "_a._tcp.test.", Reply::Data(records.collect()));
    let expected =
        (0..60).map(|priority| Service { priority, weight: 5, host: "m_1.test.".into(), port: 80 });
    assert_eq!(site.resolver.lookup_services("_a._tcp.test").await.unwrap(), expected.collect::<Vec<_>>());
}

#[tokio::test]
async fn any_ptr_alias_or_address_confirms_a_peer_while_other_lookups_hang() {
    let site = Site::new("options timeout:999").await;
    site.set(
        0,
        "1.0.0.127.in-addr.arpa.",
        Reply::Data(["other", "peer"].map(|to| RData::PTR(PTR(name(to)))).into()),
    );
    site.write("hosts", "127.0.0.2 other peer\n127.0.0.4 other");
    site.set(0, "3.0.0.127.in-addr.arpa.", Reply::Silence);
    site.set(0, "slow.", Reply::Silence);
    site.set(0, "m.", Reply::Data(vec![ip(9).into(), ip(3).into()]));
    let hosts = ["slow.".to_owned(), "m.".to_owned()];
    for (last, hosts, expected) in
        [(1, &hosts[..], true), (2, &hosts, true), (3, &hosts, true), (4, &hosts[1..], false)]
    {
        let check = site.resolver.confirms(ip(last), hosts, |name| name == "peer");
        assert_eq!(tokio::time::timeout(Duration::from_secs(60), check).await.unwrap().unwrap(), expected);
    }
}

#[test]
fn odd_lines_of_resolv_conf_are_skipped_and_defaults_fill_in() {
    let text = ";nameserver ::2\nnameserver none\nnameserver fe80::1%lo ; x\nsearch a\ndomain b\noptions x timeout:0 attempts:3x";
    let config = Config::parse(text, "host.c", 53);
    assert_eq!(
        format!("{:?}", (&config.servers, config.timeout, config.attempts)),
        "([[fe80::1%1]:53], 1s, 3)"
    );
    assert_eq!(config.candidates("m"), [name("m.b"), name("m")]);
    let config = Config::parse("", "host.c", 53);
    assert_eq!(format!("{:?}", config.servers), "[127.0.0.1:53, [::1]:53]");
    assert_eq!(config.candidates("m"), [name("m.c"), name("m")]);
}
