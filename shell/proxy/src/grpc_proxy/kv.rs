//! KV: reads from the cache where that is allowed, all else passed on.

use super::budget::{forwarding, reserve_read, returning_values};
use super::cache::Found;
use super::identity::token;
use super::leasing::{Leasing, Range};
use super::relay::{Delivery, Options, Relayed, reply_to_read};
use super::{Proxy, status};
use admission::Reservation;
use bytes::Bytes;
use client::Client;
use grpc::{Admitted, Answer as _, Code, Context, Reply, Services, Status};
use proto::etcdserverpb as pb;
use proto::etcdserverpb::request_op::Request;
use proto::etcdserverpb::response_op::Response;
use std::rc::Rc;
use std::time::Instant;

const KV: &str = "etcdserverpb.KV";

pub(super) fn register(services: &mut Services, proxy: &Rc<Proxy>) {
    let this = || proxy.clone();
    let proxy = this();
    services.unary_admitted(KV, "Range", move |request, context, admitted| {
        proxy.clone().range(request, context, admitted)
    });
    // A paused read would keep its place in the queue for memory.
    services.never_pause_method("/etcdserverpb.KV/Range");
    let proxy = this();
    services.unary_admitted(KV, "Put", move |request: pb::PutRequest, context, admitted| {
        returning_values(request.prev_kv, admitted, proxy.clone().put(request, context))
    });
    let proxy = this();
    services.unary_admitted(KV, "DeleteRange", move |request: pb::DeleteRangeRequest, context, admitted| {
        let memory = Reservation::new(&admitted.account);
        returning_values(request.prev_kv, admitted, proxy.clone().delete_range(request, context, memory))
    });
    let proxy = this();
    let decode = |message: Bytes, account: &_| {
        let list_bytes = proto::TxnSize::of(&message).decoded_bytes();
        grpc::decode_sized(message, list_bytes, account)
    };
    services.unary_decoded(KV, "Txn", decode, move |request, context, admitted| {
        let memory = Reservation::new(&admitted.account);
        forwarding(admitted, proxy.clone().txn(request, context, memory))
    });
    for path in ["/etcdserverpb.KV/Put", "/etcdserverpb.KV/DeleteRange", "/etcdserverpb.KV/Txn"] {
        services.keep_responses(path);
    }
    let proxy = this();
    services.unary(KV, "Compact", move |request, context| proxy.clone().compact(request, context));
    services.stream(KV, "RangeStream", |_: grpc::Requests<pb::RangeRequest>, _, _| async {
        Err(Status::new(Code::Unimplemented, "RangeStream is not supported by the gRPC proxy"))
    });
}

/// Keys that are being written. When the call has ended, in whatever way, answers about them are forgotten.
struct Writing {
    proxy: Rc<Proxy>,
    written: Vec<Range>,
    compared: Vec<Range>,
    /// The number of the write for those who own keys.
    number: Option<u64>,
    is_done: bool,
}

impl Drop for Writing {
    fn drop(&mut self) {
        let mut cache = self.proxy.cache.borrow_mut();
        let ranges = self.written.iter().chain(&self.compared);
        ranges.for_each(|(key, range_end)| cache.invalidate(key, range_end));
        if let (Some(leasing), Some(number)) = (&self.proxy.leasing, self.number) {
            leasing.end_write(number, self.is_done);
        }
    }
}

impl Proxy {
    async fn range(
        self: Rc<Self>,
        request: pb::RangeRequest,
        context: Context,
        admitted: Admitted,
    ) -> Result<Reply, Status> {
        check_key(&request.key)?;
        let memory = reserve_read(&admitted.account, &request).await?;
        // Only a member knows whether a token is still good, so its reads are never served from memory.
        let place = token(&context).is_empty().then(|| self.cache.borrow().place(&request, Instant::now()));
        let caller = self.caller(&context)?;
        let upstream = self.namespace.range(&request);
        if let Some(place) = place.as_ref().filter(|_| request.serializable) {
            let found = self.cache.borrow_mut().find(place, request.revision);
            match found {
                Found::Answer(response) => return response.into_reply(),
                Found::Compacted => {
                    let text = "etcdserver: mvcc: required revision has been compacted";
                    return Err(Status::new(Code::OutOfRange, text));
                }
                Found::Nothing => {}
            }
        }
        let leasing = self.leasing.as_ref().filter(|_| !request.serializable && place.is_some());
        let by_lease = match leasing {
            Some(leasing) => self.read_by_lease(leasing, &caller, &request).await.map_err(status)?,
            None => None,
        };
        // A response from memory must not begin another life in the cache.
        let place = place.filter(|_| by_lease.is_none());
        let delivery = match by_lease {
            Some(response) => {
                self.is_behind(response.header);
                Delivery::Whole(response, memory)
            }
            None => self.read(&caller, upstream, memory, &admitted).await?,
        };
        match delivery {
            Delivery::Whole(mut response, memory) => {
                self.namespace.strip_all(&mut response.kvs);
                place.into_iter().for_each(|place| self.cache.borrow_mut().add(place, &request, &response));
                reply_to_read(response, memory)
            }
            Delivery::InPieces(reply) => {
                place.iter().for_each(|place| self.cache.borrow_mut().forget(place));
                Ok(reply)
            }
        }
    }

    /// Reads from a member.
    async fn read(
        &self,
        caller: &Client,
        mut request: pb::RangeRequest,
        memory: Reservation,
        admitted: &Admitted,
    ) -> Result<Delivery<pb::RangeResponse>, Status> {
        let options = self.relay_options(false);
        let mut relayed =
            Relayed::begin(memory, options, async || caller.begin_range(&request).await).await?;
        if self.is_behind(relayed.incoming.header()) && self.settings.orders_reads && request.serializable {
            drop(relayed);
            request.serializable = false;
            let memory = reserve_read(&admitted.account, &request).await?;
            relayed = Relayed::begin(memory, options, async || caller.begin_range(&request).await).await?;
            self.is_behind(relayed.incoming.header());
        }
        relayed.deliver().await
    }

    fn relay_options(&self, is_write: bool) -> Options {
        Options { is_write, is_rewritten: !self.namespace.0.is_empty() }
    }

    /// Notes the revision of a response; returns whether an earlier response was newer.
    fn is_behind(&self, header: Option<pb::ResponseHeader>) -> bool {
        let revision = header.map_or(0, |header| header.revision);
        self.revision_seen.replace(self.revision_seen.get().max(revision)) > revision
    }

    async fn put(
        self: Rc<Self>,
        request: pb::PutRequest,
        context: Context,
    ) -> Result<pb::PutResponse, Status> {
        check_key(&request.key)?;
        let caller = self.caller(&context)?;
        let mut writing = self.writing(vec![(request.key.clone(), Bytes::new())], Vec::new());
        let request = self.namespace.put(request);
        let mut response = match &self.leasing {
            None => caller.put(request).await.map_err(status)?,
            Some(leasing) => match writing.perform(leasing, &caller, Request::RequestPut(request)).await? {
                (header, Some(Response::ResponsePut(response))) => pb::PutResponse { header, ..response },
                _ => return Err(foreign_answer()),
            },
        };
        self.cache.borrow_mut().note_write(response.header);
        response.prev_kv.iter_mut().for_each(|kv| self.namespace.strip(&mut kv.key));
        Ok(response)
    }

    async fn delete_range(
        self: Rc<Self>,
        request: pb::DeleteRangeRequest,
        context: Context,
        memory: Reservation,
    ) -> Result<Reply, Status> {
        check_key(&request.key)?;
        let caller = self.caller(&context)?;
        let mut writing = self.writing(vec![(request.key.clone(), request.range_end.clone())], Vec::new());
        let request = self.namespace.delete(request);
        let mut response = match &self.leasing {
            None => {
                let begin = async || caller.begin_delete_range(&request).await;
                let relayed = Relayed::begin(memory, self.relay_options(true), begin).await?;
                self.cache.borrow_mut().note_write(relayed.incoming.header());
                match relayed.deliver().await? {
                    Delivery::Whole(response, _memory) => response,
                    Delivery::InPieces(reply) => return Ok(reply),
                }
            }
            Some(leasing) => {
                match writing.perform(leasing, &caller, Request::RequestDeleteRange(request)).await? {
                    (header, Some(Response::ResponseDeleteRange(response))) => {
                        pb::DeleteRangeResponse { header, ..response }
                    }
                    _ => return Err(foreign_answer()),
                }
            }
        };
        self.cache.borrow_mut().note_write(response.header);
        self.namespace.strip_all(&mut response.prev_kvs);
        response.into_reply()
    }

    async fn txn(
        self: Rc<Self>,
        request: pb::TxnRequest,
        context: Context,
        memory: Reservation,
    ) -> Result<Reply, Status> {
        let (mut written, mut compared) = (Vec::new(), Vec::new());
        push_ranges(&request, &mut written, &mut compared)?;
        let caller = self.caller(&context)?;
        let mut writing = self.writing(written, compared);
        let request = self.namespace.txn(request);
        let mut response = match &self.leasing {
            Some(leasing) if writing.number.is_some() => {
                match writing.perform(leasing, &caller, Request::RequestTxn(request)).await? {
                    (header, Some(Response::ResponseTxn(response))) => pb::TxnResponse { header, ..response },
                    _ => return Err(foreign_answer()),
                }
            }
            _ => {
                let options = self.relay_options(!writing.written.is_empty());
                let relayed =
                    Relayed::begin(memory, options, async || caller.begin_txn(&request).await).await?;
                self.cache.borrow_mut().note_write(relayed.incoming.header());
                match relayed.deliver().await? {
                    Delivery::Whole(response, _memory) => response,
                    Delivery::InPieces(reply) => return Ok(reply),
                }
            }
        };
        self.cache.borrow_mut().note_write(response.header);
        self.namespace.strip_txn(&mut response);
        response.into_reply()
    }

    async fn compact(
        self: Rc<Self>,
        request: pb::CompactionRequest,
        context: Context,
    ) -> Result<pb::CompactionResponse, Status> {
        let revision = request.revision;
        let response = self.caller(&context)?.compact(request).await.map_err(status)?;
        self.cache.borrow_mut().compact(revision);
        Ok(response)
    }

    /// Answers about what is `compared` may be older than what the call sees.
    fn writing(self: &Rc<Self>, written: Vec<Range>, compared: Vec<Range>) -> Writing {
        let leasing = self.leasing.as_ref().filter(|_| !written.is_empty());
        let number = leasing.map(|leasing| leasing.begin_write(&written));
        Writing { proxy: self.clone(), written, compared, number, is_done: false }
    }
}

impl Writing {
    /// Does `request` once the keys have no owner; returns header and answer.
    async fn perform(
        &mut self,
        leasing: &Leasing,
        caller: &Client,
        request: Request,
    ) -> Result<(Option<pb::ResponseHeader>, Option<Response>), Status> {
        let done = self.proxy.write_by_lease(leasing, caller, &self.written, request).await;
        let pb::TxnResponse { header, responses, .. } = done.map_err(status)?;
        self.is_done = true;
        Ok((header, responses.into_iter().next().and_then(|op| op.response)))
    }
}

fn foreign_answer() -> Status {
    Status::new(Code::Internal, "the response does not match the request type")
}

/// Below a prefix an empty key would be one.
fn check_key(key: &Bytes) -> Result<(), Status> {
    if key.is_empty() {
        return Err(Status::new(Code::InvalidArgument, "etcdserver: key is not provided"));
    }
    Ok(())
}

/// Notes what a transaction may write, and what it compares.
fn push_ranges(
    request: &pb::TxnRequest,
    written: &mut Vec<Range>,
    compared: &mut Vec<Range>,
) -> Result<(), Status> {
    for compare in &request.compare {
        check_key(&compare.key)?;
        compared.push((compare.key.clone(), compare.range_end.clone()));
    }
    for op in request.success.iter().chain(&request.failure) {
        match &op.request {
            Some(Request::RequestRange(range)) => check_key(&range.key)?,
            Some(Request::RequestPut(put)) => {
                check_key(&put.key)?;
                written.push((put.key.clone(), Bytes::new()));
            }
            Some(Request::RequestDeleteRange(delete)) => {
                check_key(&delete.key)?;
                written.push((delete.key.clone(), delete.range_end.clone()));
            }
            Some(Request::RequestTxn(txn)) => push_ranges(txn, written, compared)?,
            None => {}
        }
    }
    Ok(())
}
