//! One query to one name server: over UDP, and over TCP if the response is truncated.

use hickory_proto::op::{
    DEFAULT_MAX_PAYLOAD_LEN, Edns, Header, Message, MessageType, OpCode, Query, ResponseCode,
};
use hickory_proto::serialize::binary::{BinDecodable, BinDecoder};
use std::io;
use std::net::SocketAddr;
use std::time::Duration;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpStream, UdpSocket};

/// More than the advertised EDNS size, which some servers ignore.
const DATAGRAM_BYTES_MAX: usize = 4096;

/// The response of `server`, whatever its code. `timeout` applies to each round trip.
pub(super) async fn exchange(
    server: SocketAddr,
    query: &Query,
    timeout: Duration,
    is_tcp_only: bool,
) -> io::Result<Message> {
    let send = async |request: &Message| {
        if !is_tcp_only && let Some(response) = tokio::time::timeout(timeout, udp(server, request)).await?? {
            return Ok(response);
        }
        tokio::time::timeout(timeout, tcp(server, request)).await?
    };
    let mut request = request(query)?;
    let response = send(&request).await?;
    if response.metadata.response_code != ResponseCode::FormErr {
        return Ok(response);
    }
    // The server predates EDNS (RFC 6891, section 7).
    request.edns = None;
    send(&request).await
}

fn request(query: &Query) -> io::Result<Message> {
    // The system call needs neither `dlsym` nor `/dev/urandom`, which a static binary in an empty root lacks.
    let mut id = [0; 2];
    rustix::rand::getrandom(&mut id, rustix::rand::GetRandomFlags::empty())?;
    let mut request = Message::new(u16::from_ne_bytes(id), MessageType::Query, OpCode::Query);
    request.metadata.recursion_desired = true;
    request.queries.push(query.clone());
    request.edns.insert(Edns::new()).set_max_payload(DEFAULT_MAX_PAYLOAD_LEN);
    Ok(request)
}

/// `None` if the response is truncated.
async fn udp(server: SocketAddr, request: &Message) -> io::Result<Option<Message>> {
    // A connected socket learns of a closed port at once, and receives from no other sender.
    let socket = super::selection::socket_towards(server)?;
    socket.set_nonblocking(true)?;
    let socket = UdpSocket::from_std(socket)?;
    socket.send(&request.to_vec().map_err(io::Error::other)?).await?;
    let mut buffer = vec![0; DATAGRAM_BYTES_MAX];
    loop {
        let len = socket.recv(&mut buffer).await?;
        match matching_header(&buffer[..len], request) {
            Some(header) if header.truncation => return Ok(None),
            Some(_) => return decode(&buffer[..len]).map(Some),
            None => {}
        }
    }
}

async fn tcp(server: SocketAddr, request: &Message) -> io::Result<Message> {
    let bytes = request.to_vec().map_err(io::Error::other)?;
    let len = u16::try_from(bytes.len()).map_err(io::Error::other)?;
    let mut stream = TcpStream::connect(server).await?;
    stream.write_all(&[&len.to_be_bytes()[..], &bytes].concat()).await?;
    let mut response = vec![0; stream.read_u16().await?.into()];
    stream.read_exact(&mut response).await?;
    matching_header(&response, request).ok_or_else(|| io::Error::other("invalid DNS response"))?;
    decode(&response)
}

/// The header, if `bytes` respond to `request`. Records are not decoded: truncation may have cut one in two.
fn matching_header(bytes: &[u8], request: &Message) -> Option<Header> {
    let mut decoder = BinDecoder::new(bytes);
    let (header, query) = (Header::read(&mut decoder).ok()?, Query::read(&mut decoder).ok()?);
    let is_response = header.message_type == MessageType::Response && header.id == request.metadata.id;
    (is_response && request.queries == [query]).then_some(header)
}

/// Decodes header and answers. Like Go, it tolerates malformed sections after them, which some forwarders produce.
fn decode(bytes: &[u8]) -> io::Result<Message> {
    let answers_only = |_| {
        let mut bytes = bytes.to_vec();
        // NSCOUNT and ARCOUNT.
        bytes.iter_mut().take(12).skip(8).for_each(|count| *count = 0);
        Message::from_vec(&bytes)
    };
    Message::from_vec(bytes)
        .or_else(answers_only)
        .map_err(|_| io::Error::other("cannot unmarshal DNS message"))
}
