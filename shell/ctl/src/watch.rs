//! `watch`: events as they happen.

mod arguments;
mod interactive;

use crate::exec;
use crate::output;
use crate::print::{Format, Style, watched};
use crate::session::{Session, block_on};
use arguments::Arguments;
use cli::format::quote;
use cli::{Command, Failure, Flag, Invocation, code};
use client::{Client, Error, Watcher, WithoutLeader};
use proto::etcdserverpb as pb;
use proto::mvccpb::Event;
use tokio::sync::mpsc;

pub(crate) use arguments::{KEY_VARIABLE, RANGE_END_VARIABLE};

pub(crate) const COMMAND: Command = Command {
    name: "watch",
    usage: "[options] [key or prefix] [range_end] [--] [exec-command arg1 arg2 ...]",
    about: "Watches a key or range for events",
    details: "Prints the events on a key or range until interrupted.

A command after -- runs for each event, with ETCD_WATCH_REVISION, ETCD_WATCH_EVENT_TYPE, ETCD_WATCH_KEY and
ETCD_WATCH_VALUE in its environment. Instead of arguments, ETCDCTL_WATCH_KEY and ETCDCTL_WATCH_RANGE_END may say what to
watch.

With --interactive, each line of standard input is a `watch` with its own flags and arguments, or `progress`, which requests
a progress notification.",
    flags: &[
        Flag::switch("interactive", "read watch requests from standard input").short('i'),
        Flag::switch("prefix", "select all keys with this prefix"),
        Flag::switch("prev-kv", "print the previous key-value with each event"),
        Flag::switch("progress-notify", "request periodic progress notifications"),
        Flag::int("rev", "revision to start watching from"),
    ],
    run: Some(run),
    ..Command::EMPTY
};

fn run(invocation: &Invocation) -> Result<(), Failure> {
    let variables = arguments::from_environment()?;
    if invocation.flags.bool("interactive") {
        invocation
            .warn_of_arguments_after(0, "with --interactive, it reads keys and commands from standard input");
        let session = Session::new(invocation, &Format::OF_KEYS)?;
        let client = session.client()?;
        return block_on(interactive::run(&client, &variables, session.style))?;
    }
    let Arguments { keys, command } = arguments::split(invocation, &variables)?;
    let request = arguments::request(keys, &invocation.flags).map_err(Failure::arguments)?;
    let session = Session::new(invocation, &Format::OF_KEYS)?;
    let client = session.client()?;
    block_on(async {
        let (_no_requests, progress) = mpsc::channel(1);
        show(begin(&client, request).await, &command, progress, session.style).await
    })??;
    Err(Failure { code: code::INTERRUPTED, message: "watch is canceled by the server".to_owned() })
}

async fn begin(client: &Client, request: pb::WatchCreateRequest) -> Result<Watcher, Error> {
    client.watch(request, WithoutLeader::Fail).await
}

/// Prints what a watch tells until it ends, and runs `command` for each event. Whatever comes on `progress` asks it how far
/// it has come.
async fn show(
    begun: Result<Watcher, Error>,
    command: &[Vec<u8>],
    mut progress: mpsc::Receiver<()>,
    style: Style,
) -> Result<(), Failure> {
    let mut watcher = match begun {
        Ok(watcher) => watcher,
        Err(error) => {
            show_end(error, style).await;
            return Ok(());
        }
    };
    loop {
        let response = tokio::select! {
            response = watcher.next() => response,
            Some(()) = progress.recv() => {
                watcher.request_progress().await;
                continue;
            }
        };
        let response = match response {
            Ok(response) => response,
            Err(error) => {
                show_end(error, style).await;
                return Ok(());
            }
        };
        let revision = response.header.unwrap_or_default().revision;
        let mut text = watched(&response, style);
        if response.events.is_empty() && revision != 0 {
            text.splice(..0, format!("progress notify: {revision}\n").into_bytes());
        }
        // While this waits, HTTP/2 flow control holds back further events.
        output::print(text).await;
        if !command.is_empty() {
            for event in &response.events {
                run_for(command, event, revision).await?;
            }
        }
    }
}

/// Tells why a watch has ended, and prints the server's last word or an empty one in its place.
async fn show_end(error: Error, style: Style) {
    output::log(format!("watch was canceled ({error})"));
    let last = match error {
        Error::WatchCanceled { header: Some(header), compact_revision, reason } => pb::WatchResponse {
            header: Some(header),
            compact_revision,
            cancel_reason: reason,
            ..Default::default()
        },
        _ => pb::WatchResponse::default(),
    };
    output::print(watched(&pb::WatchResponse { canceled: true, ..last }, style)).await;
}

async fn run_for(command: &[Vec<u8>], event: &Event, revision: i64) -> Result<(), Failure> {
    let kv = event.kv.clone().unwrap_or_default();
    let variables = vec![
        ("ETCD_WATCH_REVISION", revision.to_string().into_bytes()),
        ("ETCD_WATCH_EVENT_TYPE", quote(event.r#type().as_str_name().as_bytes()).into_bytes()),
        ("ETCD_WATCH_KEY", quote(&kv.key).into_bytes()),
        ("ETCD_WATCH_VALUE", quote(&kv.value).into_bytes()),
    ];
    exec::run(command, variables).await.map_err(|failure| {
        output::log(format!("command {} error ({})", exec::words_text(command), failure.text));
        Failure { code: code::ERROR, message: String::new() }
    })
}
