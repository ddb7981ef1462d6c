//! A member with its writer on a disk in memory, driven in one loop.

#![allow(dead_code, reason = "the fuzz targets use only a part")]

use bytes::Bytes;
use membership::Change;
use node::{
    BootConfig, BootError, Booted, End, Event, Failure, InlineDriver, Input, Links, Output, Reply,
    Submission, View, boot,
};
use prost::Message as _;
use proto::etcdserverpb::{CompactionRequest, InternalRaftRequest, PutRequest, RangeRequest, RequestHeader};
use proto::raftpb::MessageType;
use std::path::PathBuf;
use std::sync::Arc;
use stdx::Instant;
use types::{MemberId, RequestId};
use vfs::mem::MemDisk;
use vfs::{Disk, Job};

pub fn config() -> BootConfig {
    BootConfig {
        data_dir: PathBuf::from("/data"),
        segment_size_bytes: 1 << 20,
        now_ms: 1_700_000_000_000,
        ..BootConfig::default()
    }
}

/// The entry of a compaction that does not wait for its deletes.
pub fn compaction(id: RequestId, revision: i64) -> Bytes {
    let compaction = Some(CompactionRequest { revision, physical: false });
    let header = Some(RequestHeader { id: id.0, ..RequestHeader::default() });
    InternalRaftRequest { header, compaction, ..InternalRaftRequest::default() }.encode_to_vec().into()
}

/// The entry of a put.
pub fn put_entry(id: RequestId, key: &str, value: &str) -> Bytes {
    let put =
        PutRequest { key: key.to_owned().into(), value: value.to_owned().into(), ..PutRequest::default() };
    let header = Some(RequestHeader { id: id.0, ..RequestHeader::default() });
    InternalRaftRequest { header, put: Some(put), ..InternalRaftRequest::default() }.encode_to_vec().into()
}

/// A member with its writer, driven in one loop with a clock of its own.
pub struct Machine {
    pub disk: MemDisk,
    pub member: InlineDriver,
    now: u64,
    pub view: Option<Box<View>>,
    replies: Vec<Reply>,
    is_ready: bool,
    notes: Vec<Event>,
    /// The database file takes nothing for the time being.
    pub is_writer_stalled: bool,
    /// Puts that are still to come, one during each sync of the log.
    pub puts_left: usize,
    /// How long a sync of the log takes.
    pub sync_ns: u64,
    /// When heartbeats were sent to others, who do not answer.
    pub heartbeats_at: Vec<u64>,
    /// Who was sent a snapshot.
    pub snapshots_for: Vec<MemberId>,
    /// How often work was interrupted for the sake of others.
    pub pauses: usize,
    /// Every view since the last look, if wanted.
    pub seen: Option<Vec<apply::View>>,
}

impl Machine {
    pub fn boot(disk: MemDisk, config: BootConfig) -> Result<Self, BootError> {
        Self::boot_with(disk, config, Links::default())
    }

    pub fn boot_with(disk: MemDisk, config: BootConfig, links: Links) -> Result<Self, BootError> {
        let member = InlineDriver::start(Arc::new(disk.clone()), config, links)?;
        let info = member.runtime().info();
        assert!(info.corrected_members.is_empty(), "{:?}", info.corrected_members);
        let mut machine = Self {
            disk,
            member,
            now: 0,
            view: None,
            replies: Vec::new(),
            is_ready: false,
            notes: Vec::new(),
            is_writer_stalled: false,
            puts_left: 0,
            sync_ns: 0,
            heartbeats_at: Vec::new(),
            snapshots_for: Vec::new(),
            pauses: 0,
            seen: None,
        };
        machine.run();
        assert!(machine.is_ready, "a sole member is ready without waiting");
        Ok(machine)
    }

    /// Runs until nothing is left to do at this time.
    pub fn run(&mut self) {
        loop {
            let mut did_something = false;
            while let Some(output) = self.member.poll(Instant::from_nanos(self.now)) {
                did_something = true;
                self.take(output);
            }
            did_something |= !self.is_writer_stalled && self.member.write_backend();
            if !did_something {
                return;
            }
        }
    }

    fn take(&mut self, output: Output) {
        match output {
            Output::Wal(mut turn) => {
                turn.run(&self.disk);
                if turn.has_synced() {
                    self.pass_during_fsync();
                }
                self.member.handle(Input::WalTurn(turn));
            }
            Output::Publish(view) => {
                if let Some(seen) = &mut self.seen {
                    seen.push(view.state.clone());
                }
                self.view = Some(view);
            }
            Output::Replies(replies) => self.replies.extend(replies),
            Output::Ready => self.is_ready = true,
            Output::Send(messages) => {
                if messages.iter().any(|message| message.r#type() == MessageType::MsgHeartbeat) {
                    self.heartbeats_at.push(self.now);
                }
            }
            Output::SendSnapshot(snapshot) => self.snapshots_for.push(MemberId(snapshot.message.to)),
            Output::Continue => {
                self.pauses += 1;
                if !self.is_writer_stalled {
                    self.member.write_backend();
                }
                self.member.handle(Input::Wake);
            }
            Output::End(End::Stopped) => {}
            Output::End(_) | Output::Recover(_) => panic!("the member ends: {output:?}"),
            output => {
                self.member.perform(output, Instant::from_nanos(self.now));
            }
        }
    }

    fn pass_during_fsync(&mut self) {
        self.now += self.sync_ns;
        if self.puts_left > 0 {
            self.puts_left -= 1;
            let id = self.member.request_ids().next_id();
            self.member.handle(Input::Request(id, Submission::Propose(put_entry(id, "load", "v"))));
        }
    }

    /// The events about snapshots and compactions so far. Other events are dropped.
    pub fn notes(&mut self) -> &[Event] {
        let is_note = |event: &Event| {
            matches!(
                event,
                Event::SnapshotSaved(_)
                    | Event::Compacted(..)
                    | Event::AutoCompactionStarted(_)
                    | Event::AutoCompactionEnded { .. }
            )
        };
        self.notes.extend(std::iter::from_fn(|| self.member.poll_event()).filter(is_note));
        &self.notes
    }

    /// Changes the membership.
    pub fn change(&mut self, change: Change) -> Result<(), Failure> {
        let id = self.member.request_ids().next_id();
        self.member.handle(Input::Request(id, Submission::ProposeChange(Box::new(change))));
        self.run();
        self.take_reply(id).expect("a reply came").result.map(drop)
    }

    pub fn take_reply(&mut self, id: RequestId) -> Option<Reply> {
        let position = self.replies.iter().position(|reply| reply.id == id)?;
        Some(self.replies.swap_remove(position))
    }

    pub fn propose(&mut self, request: InternalRaftRequest) -> Reply {
        let id = self.member.request_ids().next_id();
        let header = Some(RequestHeader { id: id.0, ..RequestHeader::default() });
        let data = InternalRaftRequest { header, ..request }.encode_to_vec();
        self.member.handle(Input::Request(id, Submission::Propose(data.into())));
        self.reply_to(id)
    }

    /// Runs, and returns the answer to `id`.
    pub fn reply_to(&mut self, id: RequestId) -> Reply {
        self.run();
        self.take_reply(id).expect("a reply came")
    }

    pub fn put(&mut self, key: &str, value: &str) -> i64 {
        let put = PutRequest {
            key: key.to_owned().into(),
            value: value.to_owned().into(),
            ..PutRequest::default()
        };
        let reply = self.propose(InternalRaftRequest { put: Some(put), ..InternalRaftRequest::default() });
        reply.result.expect("a put succeeds").revision
    }

    pub fn compact(&mut self, revision: i64) {
        let compaction = Some(CompactionRequest { revision, physical: true });
        let reply = self.propose(InternalRaftRequest { compaction, ..InternalRaftRequest::default() });
        reply.result.expect("a compaction succeeds");
    }

    pub fn get(&self, key: &str) -> Option<String> {
        self.get_at(key, 0)
    }

    /// The value at `revision`; 0 for the newest.
    pub fn get_at(&self, key: &str, revision: i64) -> Option<String> {
        let view = self.view.as_ref().expect("a view was published");
        let request = RangeRequest { key: key.to_owned().into(), revision, ..RangeRequest::default() };
        let answer = mvcc::RangeRead::new(view.state.store.clone(), request).unwrap().run().unwrap();
        let mut body = Vec::new();
        answer.encode_body(&mut body);
        let response = proto::etcdserverpb::RangeResponse::decode(body.as_slice()).unwrap();
        response.kvs.first().map(|pair| String::from_utf8(pair.value.to_vec()).unwrap())
    }

    /// Stops in order; returns the disk as the next process finds it.
    pub fn stop(mut self) -> MemDisk {
        self.member.handle(Input::Stop);
        self.run();
        self.disk.kill()
    }

    pub fn after_commit_interval(&mut self) {
        self.pass(200_000_000);
    }

    /// The time of its last look, in nanoseconds.
    pub fn now(&self) -> u64 {
        self.now
    }

    /// Lets time pass and wakes the member.
    pub fn pass(&mut self, ns: u64) {
        self.now += ns;
        self.member.handle(Input::Wake);
        self.run();
    }
}

/// The boot of an ordinary member.
pub fn boot_job(disk: Arc<dyn Disk>, config: BootConfig) -> Job<Result<Booted, BootError>> {
    Job::new(async move |cx| boot(&cx, disk, &config, &Links::default()).await)
}
