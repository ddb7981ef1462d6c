//! Compiles only while the crates of 0.1.0 export the names that they exported then. Remove none.
//!
//! The tests of each release's data and examples are in `tests/interop` (`promises.rs`).

#![allow(unused_imports, deprecated)]

mod promise_api_check {
    use api::check::{delete_range, is_read_only, put, range, range_stream, txn};
}

mod promise_api_downgrade {
    use api::downgrade::{check, parse_target};
}

mod promise_api_error {
    use api::error::{ApiError, Code};
}

mod promise_api {
    use api::{
        ApiError, Code, Command, Header, Identity, TxnMessage, check, downgrade, error, proposal, watch,
    };
}

mod promise_api_watch {
    use api::watch::{denied, range, refused, spec};
}

mod promise_apply {
    use apply::{
        Access, Alarm, AlarmKind, Answer, Applier, Counts, Effect, Error, Inspection, LEASE_GRANT_COST,
        Leases, NestedError, Options, Outcomes, Payload, Quota, ReadTxn, Refusal, Reply, RequestKind,
        Restored, Result, TXN_LEVELS_MAX, TokensOf, TxnEncoder, View, authorise, decode_payload,
        merge_txn_field, put_cost, read_txn, txn_cost,
    };
}

mod promise_auth {
    use auth::{
        Auth, COST_MAX, COST_MIN, Identity, Kind, LENGTH_MAX, ROOT, Refusal, Tokens, TooLong, hash, is_right,
    };
}

mod promise_backend {
    use backend::{
        AUTH_ENABLED, AUTH_REVISION, Bucket, Buffer, CLUSTER_DOWNGRADE, CLUSTER_VERSION, Compaction,
        CompactionHash, Consistent, Data, Defragmentation, Error, Event, FileState, Frozen, Limits,
        META_CONF_STATE, META_CONSISTENT_INDEX, META_FINISHED_COMPACT, META_SCHEDULED_COMPACT,
        META_STORAGE_VERSION, META_TERM, Record, Result, Segment, Task, Visit, Writer, WriterStep,
        defragment,
    };
}

mod promise_bolt {
    use bolt::{
        Batch, Bucket, Cursor, Db, Error, Image, MAX_KEY_LEN, MAX_VALUE_LEN, Options, PageId, Report, Result,
        Root, Stats, TxId, Value, Visit,
    };
}

mod promise_client {
    use client::{
        Answers, Candidate, Client, Code, Config, Credentials, Endpoint, Error, Exchange, KeepAlive, Lock,
        Observer, Raw, Result, Session, Snapshot, Watcher, WithoutLeader, code_name, prefix_end,
    };
}

mod promise_config {
    use config::{
        Action, AutoCompaction, Build, Class, ClusterState, Config, DEFAULT_NAME, DEFAULT_QUOTA_BYTES, Error,
        Failure, Field, Flag, Founder, GATES, Gate, Gates, GoDuration, Kind, Level, Logging, MAX_QUOTA_BYTES,
        MAX_REQUEST_BYTES_RECOMMENDED, Members, Notice, Origin, Quota, ReadFile, Rotation, SHORT_USAGE,
        Scheme, Section, Setting, Settings, Stage, Style, Successor, Url, Value, Warn, all_flags, find_flag,
        flags_text, join_urls, parse, version_text,
    };
}

mod promise_ctl {
    use ctl::main;
}

mod promise_embed {
    use embed::{
        Address, Builder, CorruptionChecks, Discovery, Ended, Etcd, Extensions, Options, Running, Security,
        StartError, options_from, run_program, start,
    };
}

mod promise_etcdhttp {
    use etcdhttp::{
        Cors, Feature, Hosts, Pages, Site, SiteSettings, handle_client, handle_monitoring, handle_peer,
        profiles,
    };
}

mod promise_gateway {
    use gateway::{JsonWriter, Malformed, encode, handle, serves};
}

mod promise_grpc {
    use grpc::{
        Answer, BeginSpan, Body, BodyWriter, ByteStream, CallAnswers, CallRequests, Code, Context, Counters,
        Drain, Draining, EndSpan, Error, Frame, HttpConnection, HttpRequest, HttpResponse, Limits, Listener,
        LocalFuture, LongMessage, Mailbox, MailboxReceiver, MethodStats, NetPool, Outbox, Partial, Peer,
        Phase, Protocols, Received, Replies, Reply, Requests, Response, Security, Server, Services,
        SocketOptions, Status, Ticket, Traffic, Upgraded, Waiters, Waiting, mailbox, prepare_connection,
        serve_connection, text_error,
    };
}

mod promise_jwt {
    use jwt::{Claims, Invalid, NotSigned, OptionsError, Tokens};
}

mod promise_lease {
    use lease::{Due, Lessor, Lifetime, Listed, NotPrimary, Renewal};
}

mod promise_log {
    use log::{Clock, Error, Json, Level, Log, LogLayer, Options, ParseLevelError, Rotation, Style, Value};
}

mod promise_membership {
    use membership::{
        Change, Cluster, Connections, Downgrade, Error, InitialCluster, Member, Rejection, Result,
        StrictRefusal, UrlError, V2Membership, V2Request, Write, attributes_json, cluster_id,
        conf_state_from_json, conf_state_to_json, member_id, parse_member_id, parse_url, v2_snapshot,
    };
}

mod promise_metrics {
    use metrics::{Counter, Distribution, Family, Histogram, Label, Number, Page, Series, doubling};
}

mod promise_mvcc {
    use mvcc::{
        BadRevisionKey, Budget, ChunkLimits, CompactRevision, Counts, DbHash, Deleted, Error, FileHashRead,
        Found, HASH_OF_NO_RECORDS, HashAnswer, HashKeep, HashKv, HashRead, Index, IndexCompaction, KeepSet,
        KeyRange, NotFound, OutOfOrder, PIECE_BYTES, PausedTxn, Put, PutDone, RangeAnswer, RangeChunk,
        RangeChunks, RangeRead, Record, RecordHead, Restorer, Result, STEP_BYTES_MAX, Scan, Skips, SplitKey,
        Store, View, ViewBudget, WriteTxn,
    };
}

mod promise_node_boot {
    use node::boot::{BootConfig, BootError, BootInfo, Booted, Joining, boot, renew};
}

mod promise_node {
    use node::{
        BackendEvent, BootConfig, BootError, BootInfo, Booted, Contradiction, Copied, Failure, Heritage,
        HistoryKept, Input, Joining, Member, MigrateError, Note, OutgoingSnapshot, Output, PeerHash, Policy,
        Reply, RestoreConfig, RestoreError, Restored, Retention, STORAGE_VERSION_MIN, STORAGE_VERSION_STORED,
        Settings, Timing, View, boot, migrate, minority, preflight, renew, restore_snapshot,
        set_storage_version, survey,
    };
}

mod promise_node_preflight {
    use node::preflight::{ClusterFacts, Finding, Grade, MemberFacts};
}

mod promise_os_clock {
    use os::clock::{monotonic_ns, process_cpu_ns, wall_ms, wall_ns};
}

mod promise_os_entropy {
    use os::entropy::{fill, next_u64};
}

mod promise_os_heap {
    use os::heap::{HeapSite, INTERVAL, Sampled, sites, start};
}

mod promise_os {
    use os::{
        RealDisk, Sample, Sampler, Service, addresses, clock, entropy, heap, name_of, notify, own_address,
        process, resolve, services, services_of_answer, signals, terminal, words,
    };
}

mod promise_os_notify {
    use os::notify::ready;
}

mod promise_os_process {
    use os::process::{NetworkUsage, Usage, fd_count, fd_limit, give_way, network, raise_fd_limit, usage};
}

mod promise_os_signals {
    use os::signals::{Signal, Signals, end_by};
}

mod promise_os_terminal {
    use os::terminal::HiddenInput;
}

mod promise_profile {
    use profile::{Error, Memory, lock_waits, memory, no_waits, processor_time, threads, threads_as_text};
}

mod promise_proto {
    use proto::{
        authpb, etcdserverpb, healthpb, leasepb, membershippb, mvccpb, raftpb, schema, v2pb, v3electionpb,
        v3lockpb, walpb,
    };
}

mod promise_proto_schema {
    use proto::schema::{Field, Kind, Label, Message, Method};
}

mod promise_proxy {
    use proxy::{COMMANDS, main};
}

mod promise_raft_describe {
    use raft::describe::{Configuration, Description, Entries, MessageText, SnapshotText};
}

mod promise_raft {
    use raft::{
        Completion, Config, DiskRead, Error, InflightLimits, Inflights, Peer, Persist, Progress,
        ProgressState, Raft, ReadState, Restored, Role, Status, bootstrap, describe,
    };
}

mod promise_rafthttp {
    use rafthttp::{
        CLUSTER_ID, Client, Deliver, Dialing, Error, Identity, OnePeer, PeerStats, PeerTimeouts, PeerVersion,
        Settings, ToPeers, Transport, lowest_release, serves,
    };
}

mod promise_snap {
    use snap::{
        Broken, Error, Loaded, Result, SnapshotName, database_name, load, load_newest_available, purge,
        remove_above, remove_databases_below, remove_temporaries, save,
    };
}

mod promise_spans {
    use spans::{Exporter, Options, Source};
}

mod promise_stdx_fnv {
    use stdx::fnv::{OFFSET_BASIS, fnv1a_64};
}

mod promise_stdx_hex {
    use stdx::hex::{decode, encode};
}

mod promise_stdx_json {
    use stdx::json::{push_string, push_strings};
}

mod promise_stdx {
    use stdx::{fnv, hex, json, prng};
}

mod promise_stdx_prng {
    use stdx::prng::Prng;
}

mod promise_tls {
    use tls::{
        Accepted, Allowed, Client, ClientAuthentication, ClientOptions, ClientStream, Error, Identity,
        Parameters, Protocol, Role, Server, ServerOptions, ServerStream, Trust, self_signed,
    };
}

mod promise_tls_self_signed {
    use tls::self_signed::identity;
}

mod promise_types {
    use types::{
        ClusterId, Dialect, ETCD_VERSION, LeaseId, LogIndex, MemberId, OWN_VERSION, ParseVersionError,
        REVISION_KEY_LEN, RequestId, RequestIds, Revision, TOMBSTONE_KEY_LEN, Term, Version,
    };
}

mod promise_utl_cli {
    use utl::cli::{
        Arguments, COMPLETION, Command, Failure, Flag, Flags, Invocation, Kind, Program, Progress, Resolved,
        Run, code, help, options, perform, print, process_args, resolve, usage, validate, warn,
    };
}

mod promise_utl_discovery {
    use utl::discovery::{Found, look_up};
}

mod promise_utl_format {
    use utl::format::{
        Table, duration_text, parse_bool, parse_duration, parse_int, parse_uint, quote, size_text,
        unquote_prefix,
    };
}

mod promise_utl {
    use utl::{
        SNAPSHOT_RESTORE_FLAGS, Security, cli, credentials, defragment_directory, discovery, format, main,
        snapshot_restore, snapshot_status,
    };
}

mod promise_v3rpc {
    use v3rpc::{
        Clock, Limits, Local, LoginSettings, Logins, Member, Memory, Proposer, ReadKind, ToNet, ToNode,
        TokenKind, error_of, lease_lifetime, register, renew_lease, stats,
    };
}

mod promise_v3rpc_stats {
    use v3rpc::stats::{
        BackendStats, CallKind, LogStats, MemberStats, RequestKind, Stats, ThreadStats, nanoseconds,
    };
}

mod promise_vfs {
    use vfs::{
        Cx, Disk, Effect, Error, ErrorKind, File, FileName, Job, LockKind, OpenMode, Page, Result, Step,
        View, drive, mem,
    };
}

mod promise_vfs_mem {
    use vfs::mem::{Damage, Image, MemDisk, Op, OpKind, PAGE_SIZE_BYTES, Pending, SECTOR_SIZE_BYTES};
}

mod promise_wal {
    use wal::{
        DEFAULT_SEGMENT_SIZE_BYTES, Error, Options, Replay, Result, SegmentName, TornTail, Wal, Wanted,
        exists, read_only, segments, valid_snapshots,
    };
}

mod promise_watch {
    use watch::{
        Batch, Content, Counts, EventReader, Hub, LongEvents, Message, Refused, Room, Spec, StreamId, Wants,
    };
}
