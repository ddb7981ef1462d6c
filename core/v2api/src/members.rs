//! `/v2/members` and `/v2/machines`.

use crate::backend::{ListedMember, MemberError};
use crate::message::{HttpRequest, HttpResponse, Outcome};
use crate::routes::Exchange;
use crate::v2store::json::{Document, Kind, Object, Value};

impl Exchange<'_> {
    pub(crate) fn machines(&self) -> Outcome {
        self.request.allow("GET,HEAD")?;
        let mut urls: Vec<_> =
            self.backend.members().into_iter().flat_map(|member| member.client_urls).collect();
        urls.sort();
        Ok(HttpResponse::text(200, urls.join(", ")))
    }

    pub(crate) async fn members(&self, name: &[u8]) -> Outcome {
        let backend = self.backend;
        match (self.request.method, name) {
            ("GET", b"") => {
                let members: Vec<_> = backend.members().iter().map(to_json).collect();
                Ok(HttpResponse::json_line(200, format!("{{\"members\":[{}]}}", members.join(","))))
            }
            ("GET", b"leader") => {
                let id = backend.status().leader;
                let leader = backend.members().iter().find(|member| member.id == id).map(to_json);
                Ok(HttpResponse::json_line(
                    200,
                    leader.ok_or_else(|| HttpResponse::error(503, "During election"))?,
                ))
            }
            ("GET", _) => Err(HttpResponse::error(404, "Not found")),
            ("POST", _) => {
                let peer_urls = peer_urls(&self.request)?;
                let id = backend.add_member(peer_urls.clone()).await.map_err(|error| rejection(error, 0))?;
                Ok(HttpResponse::json_line(
                    201,
                    to_json(&ListedMember { id, peer_urls, ..ListedMember::default() }),
                ))
            }
            (_, b"") => Err(HttpResponse::text_error(405, "Method Not Allowed")),
            (method, _) => {
                let id = stdx::gostd::unsigned(&String::from_utf8_lossy(name), 16)
                    .map_err(|_| HttpResponse::error(404, [b"No such member: ", name].concat()))?;
                let change = if method == "PUT" {
                    backend.update_member(id, peer_urls(&self.request)?)
                } else {
                    backend.remove_member(id)
                };
                match change.await {
                    Ok(()) => Ok(HttpResponse::empty(204)),
                    Err(MemberError::IdRemoved) if method == "DELETE" => {
                        Err(HttpResponse::error(410, format!("Member permanently removed: {id:x}")))
                    }
                    Err(error) => Err(rejection(error, id)),
                }
            }
        }
    }
}

fn rejection(error: MemberError, id: u64) -> HttpResponse {
    match error {
        MemberError::IdExists => HttpResponse::error(409, "membership: ID exists"),
        MemberError::PeerUrlExists => HttpResponse::error(409, "membership: peerURL exists"),
        MemberError::IdNotFound => HttpResponse::error(404, format!("No such member: {id:x}")),
        MemberError::IdRemoved => HttpResponse::internal("membership: ID removed".to_owned()),
        MemberError::Other(cause) => HttpResponse::internal(cause),
    }
}

fn to_json(member: &ListedMember) -> String {
    Object::new()
        .string("id", format!("{:x}", member.id))
        .string("name", &member.name)
        .strings("peerURLs", Some(&member.peer_urls))
        .strings("clientURLs", Some(&member.client_urls))
        .finish()
}

fn peer_urls(request: &HttpRequest<'_>) -> Outcome<Vec<String>> {
    let given = request.content_type;
    let media_type =
        given.split_once(';').map_or_else(|| given.to_owned(), |(first, _)| first.trim().to_lowercase());
    if media_type != "application/json" {
        return Err(HttpResponse::error(
            415,
            format!("Bad Content-Type {media_type}, accept application/json"),
        ));
    }
    request.body.map_err(str::to_owned).and_then(parse_urls).map_err(|cause| HttpResponse::error(400, cause))
}

fn parse_urls(body: &[u8]) -> Result<Vec<String>, String> {
    let document = Document::parse(body)?;
    let root = document.root();
    require(root, Kind::Object, r#"value of type struct { PeerURLs []string "json:\"peerURLs\"" }"#)?;
    let mut urls = Vec::new();
    if let Some(list) = root.field("peerURLs") {
        require(list, Kind::Array, "struct field .peerURLs of type []string")?;
        for url in list.elements() {
            require(url, Kind::String, "struct field .peerURLs of type string")?;
            urls.push(types::Url::parse(&url.text().unwrap_or_default())?.into());
        }
    }
    urls.sort();
    if urls.is_empty() { Err(membership::Error::NoUrls.to_string()) } else { Ok(urls) }
}

fn require(value: Value<'_>, kind: Kind, target: &str) -> Result<(), String> {
    if [kind, Kind::Null].contains(&value.kind()) {
        return Ok(());
    }
    Err(format!("json: cannot unmarshal {} into Go {target}", format!("{:?}", value.kind()).to_lowercase()))
}
