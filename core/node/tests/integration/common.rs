//! A member with its writer on a disk in memory, driven in one loop.

#![allow(dead_code, reason = "the fuzz targets use only a part")]

use backend::WriterStep;
use bytes::Bytes;
use membership::Change;
use node::{
    BackendEvent, BootConfig, BootError, Booted, Failure, Input, Member, Note, Output, Reply, Retention,
    View, boot,
};
use prost::Message as _;
use proto::etcdserverpb::{CompactionRequest, InternalRaftRequest, PutRequest, RangeRequest, RequestHeader};
use proto::raftpb::{Message, MessageType};
use std::path::PathBuf;
use std::sync::Arc;
use types::{MemberId, RequestId};
use vfs::mem::MemDisk;
use vfs::{Disk, Job, drive};

pub fn config() -> BootConfig {
    BootConfig {
        data_dir: PathBuf::from("/data"),
        wal_dir: None,
        name: "default".into(),
        initial_cluster: vec![("default".into(), vec!["http://localhost:2380".into()])],
        token: "etcd-cluster".into(),
        client_urls: vec!["http://localhost:2379".into()],
        hold: None,
        quota_bytes: 0,
        catch_up_entries: 5000,
        joining: None,
        forces_new_cluster: false,
        timing: node::Timing::default(),
        snapshot_count: 10_000,
        retention: Retention { wals: 5, snapshots: 5 },
        limits: backend::Limits::default(),
        compaction_batch_limit: 1000,
        defragmentation: backend::Defragmentation::default(),
        min_lease_ttl: 2,
        max_learners: 1,
        policy: node::Policy::default(),
        segment_size_bytes: 1 << 20,
        now_ms: 1_700_000_000_000,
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
    pub member: Member,
    pub writer: backend::Writer,
    now: u64,
    pub view: Option<Box<View>>,
    replies: Vec<Reply>,
    is_ready: bool,
    /// What the member told about itself.
    pub notes: Vec<Note>,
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
        let shared: Arc<dyn Disk> = Arc::new(disk.clone());
        let job = boot_job(shared, config);
        let Booted { member, writer, info } = drive(&disk, job)?;
        assert!(info.corrected_members.is_empty(), "{:?}", info.corrected_members);
        let mut machine = Self {
            disk,
            member,
            writer,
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
            while let Some(output) = self.member.poll_output(self.now) {
                did_something = true;
                match output {
                    Output::PerformLog(target) => {
                        self.now += self.sync_ns;
                        if self.puts_left > 0 {
                            self.puts_left -= 1;
                            let id = self.member.request_ids().next_id();
                            self.member.handle(Input::Propose { id, data: put_entry(id, "load", "v") });
                        }
                        let result = target.perform(&self.disk);
                        self.member.handle(Input::LogPerformed(result));
                    }
                    Output::Backend(task) => self.writer.submit(task),
                    Output::Publish(view) => {
                        self.seen.iter_mut().for_each(|seen| seen.push(view.state.clone()));
                        self.view = Some(view);
                    }
                    Output::Replies(replies) => self.replies.extend(replies),
                    Output::Ready => self.is_ready = true,
                    Output::Halt(reason) => panic!("the member stops: {reason}"),
                    Output::Send(messages) => {
                        let is_heartbeat = |message: &Message| message.r#type() == MessageType::MsgHeartbeat;
                        self.heartbeats_at.extend(messages.iter().any(is_heartbeat).then_some(self.now));
                    }
                    Output::SendSnapshot(snapshot) => {
                        self.snapshots_for.push(MemberId(snapshot.message.to));
                    }
                    Output::Restart | Output::Removed => panic!("there is nobody who could ask for it"),
                    Output::Continue => {
                        self.pauses += 1;
                        if !self.is_writer_stalled {
                            self.run_writer();
                        }
                        self.member.handle(Input::Wake);
                    }
                    Output::Note(note) => self.notes.push(note),
                    Output::ReadsReady(_) | Output::WakeAt(_) | Output::Stopped => {}
                }
            }
            did_something |= !self.is_writer_stalled && self.run_writer();
            if !did_something {
                return;
            }
        }
    }

    fn run_writer(&mut self) -> bool {
        let mut resume = Ok(());
        loop {
            match self.writer.step(std::mem::replace(&mut resume, Ok(()))) {
                WriterStep::Perform(target) => resume = target.perform(&self.disk),
                WriterStep::Event(event) => {
                    self.member.handle(Input::Backend(BackendEvent(event)));
                    return true;
                }
                WriterStep::Pause => {}
                WriterStep::Idle => return false,
                WriterStep::Failed(error) => panic!("the backend fails: {error}"),
            }
        }
    }

    /// Changes the membership.
    pub fn change(&mut self, change: Change) -> Result<(), Failure> {
        let id = self.member.request_ids().next_id();
        self.member.handle(Input::ProposeChange { id, change: Box::new(change) });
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
        self.member.handle(Input::Propose { id, data: data.into() });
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
    Job::new(async move |cx| Ok(boot(&cx, disk, &config, node::Newcomer::Plain, false).await?))
}
