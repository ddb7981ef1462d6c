//! A scripted HTTP server on loopback.

use std::io::{self, BufRead, BufReader, Read, Write};
use std::net::{TcpListener, TcpStream};
use std::sync::mpsc::{Receiver, channel};

/// In a script, closes the connection after the rest of the response.
pub const CLOSE: &str = "\0";

/// In a script for [`serve`], stands for a byte that is not UTF-8.
pub const NOT_UTF8: &str = "\x7f";

pub fn response(status: u16, body: &str) -> String {
    format!(
        "HTTP/1.1 {status} X\r\nconnection: close\r\netag: e\r\ncontent-length: {}\r\n\r\n{body}",
        body.len()
    )
}

pub fn error(status: u16, code: &str) -> String {
    response(status, &format!("<Error><Code>{code}</Code><Message>HushToken\x1b[2J</Message></Error>"))
}

pub fn listing(content: &str) -> String {
    response(200, &format!("<ListBucketResult>{content}</ListBucketResult>"))
}

/// The URL of a server whose requests get `responses` in turn, and the heads of those requests. An incomplete response stalls.
pub fn serve(responses: Vec<String>) -> (String, Receiver<String>) {
    let (listener, (sender, requests)) = (TcpListener::bind("127.0.0.1:0").unwrap(), channel());
    let url = format!("http://{}", listener.local_addr().unwrap());
    std::thread::spawn(move || {
        let (mut responses, mut open) = (responses.into_iter(), Vec::new());
        for socket in listener.incoming() {
            let mut socket = BufReader::new(socket.unwrap());
            let _ = sender.send(read_request(&mut socket));
            let response = responses.next().unwrap_or(error(418, "Unexpected"));
            let bytes = response.trim_end_matches(CLOSE).bytes().map(|it| if it == 0x7f { 0xff } else { it });
            let _ = socket.get_mut().write_all(&Vec::from_iter(bytes));
            if !response.ends_with(CLOSE) {
                open.push(socket);
            }
        }
    });
    (url, requests)
}

/// As [`serve`], for a client that must send all requests on one connection. The server accepts no other.
pub fn serve_one_connection(responses: Vec<String>) -> (String, Receiver<String>) {
    let (listener, (sender, requests)) = (TcpListener::bind("127.0.0.1:0").unwrap(), channel());
    let url = format!("http://{}", listener.local_addr().unwrap());
    std::thread::spawn(move || {
        let mut socket = BufReader::new(listener.accept().unwrap().0);
        drop(listener);
        for response in responses {
            let _ = sender.send(read_request(&mut socket));
            let _ = socket.get_mut().write_all(response.replace("connection: close\r\n", "").as_bytes());
        }
    });
    (url, requests)
}

/// A loopback address that rejects connections while the socket lives.
pub fn closed_port() -> (String, tokio::net::TcpSocket) {
    let socket = tokio::net::TcpSocket::new_v4().unwrap();
    socket.bind(([127, 0, 0, 1], 0).into()).unwrap();
    (socket.local_addr().unwrap().to_string(), socket)
}

/// The URL of a server that runs `respond` on a thread of its own for the head of each request.
pub fn serve_each(
    respond: impl Fn(&str, &mut TcpStream) -> io::Result<()> + Copy + Send + 'static,
) -> String {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let url = format!("http://{}", listener.local_addr().unwrap());
    std::thread::spawn(move || {
        for socket in listener.incoming() {
            let mut socket = BufReader::new(socket.unwrap());
            std::thread::spawn(move || respond(&read_request(&mut socket), socket.get_mut()));
        }
    });
    url
}

/// Returns the head, and discards the body.
fn read_request(socket: &mut BufReader<TcpStream>) -> String {
    let mut head = String::new();
    while socket.read_line(&mut head).unwrap() > 2 {}
    let length = head.lines().find_map(|line| line.strip_prefix("content-length: ")?.parse().ok());
    socket.read_exact(&mut vec![0; length.unwrap_or(0)]).unwrap();
    head
}
