//! The log of every program here: lines as etcd's logger writes them, behind `tracing`.
//!
//! Code logs with the macros of `tracing`; names of fields with dashes are written as
//! literals, and lists or objects go through [`Json`]:
//!
//! ```
//! # let urls = ["http://127.0.0.1:2380"];
//! tracing::info!("listen-peer-urls" = observe::log::Json::strings(urls).value(), "configuring peer listeners");
//! ```
//!
//! * The form of a line ([`Style`]) and its levels are etcd's: `docs/internals/formats/log.md 1 to 3`.
//! * `logger` appears for the target `logger:NAME` only; `caller` is `crate/file.rs:line`.
//! * A line is formatted by the thread that logs it and appended to a queue bounded in bytes; a thread of its own writes.
//!   **No caller ever waits for a disk or a pipe**: when the queue is full, lines are dropped and counted, and a line says
//!   how many once there is room again.
//! * Before the program ends, [`Log::flush`] waits for the queue.

mod audit_file;
mod audit_log;
mod audit_tail;
mod audit_writer;
mod blocking;
mod clock;
mod encode;
mod journal;
mod json;
mod layer;
mod level;
mod output;
mod queue;
mod rotation;
mod sampler;

use std::io;
use std::panic::Location;
use std::sync::{Arc, OnceLock};

use tracing_subscriber::layer::SubscriberExt as _;

pub use audit_file::AuditFile;
pub use audit_log::{AuditCounts, AuditEnd, AuditLog};
pub use clock::{Clock, timestamp};
pub use encode::Style;
pub use json::Json;
pub use layer::LogLayer;
pub use level::{Level, ParseLevelError};
pub use output::file_path;
pub use rotation::Rotation;
pub use sampler::Sampler;

use encode::{Caller, Encoder, Fields, Head};
use queue::Queue;

/// Why logging cannot start.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// A file among the outputs cannot be opened for appending.
    #[error("cannot open log output {path}")]
    Open {
        /// The file.
        path: String,
        /// Why.
        source: io::Error,
    },
    /// Nobody listens for the lines of the output `systemd/journal`.
    #[error("can't find journal (dial unixgram {}: connect: {})", journal::SOCKET, os::words(.0))]
    Journal(io::Error),
    /// The thread that writes cannot be started.
    #[error("cannot start the logging thread")]
    Thread(#[source] io::Error),
    /// `tracing` has a subscriber already.
    #[error("a logger is already installed")]
    Installed,
}

/// What a log is asked to be.
#[derive(Clone, Debug)]
pub struct Options {
    /// Least level that is written.
    pub level: Level,
    /// Form of a line.
    pub style: Style,
    /// `default` (standard error), `stderr`, `stdout`, `systemd/journal`, or files, which are appended to and created with mode 0644.
    /// `/dev/null` anywhere silences all.
    pub outputs: Vec<String>,
    /// How files among the outputs are put aside; none lets them grow.
    pub rotation: Option<Rotation>,
}

impl Default for Options {
    fn default() -> Self {
        Self { level: Level::Info, style: Style::Json, outputs: vec!["default".to_owned()], rotation: None }
    }
}

/// A value given to [`Log::write`].
#[derive(Clone, Copy, Debug, PartialEq)]
pub enum Value<'a> {
    /// Text.
    Text(&'a str),
    /// A number.
    Int(i64),
    /// A number that is never negative.
    Uint(u64),
    /// Yes or no.
    Bool(bool),
    /// JSON, written as it is.
    Json(&'a Json),
}

/// A running log; clones share it. The last one to go stops its thread, which first writes what is queued.
#[derive(Clone, Debug)]
pub struct Log {
    shared: Arc<Shared>,
}

#[derive(Debug)]
struct Shared {
    level: Level,
    encoder: Encoder,
    queue: Arc<Queue>,
    annotation: OnceLock<Annotation>,
}

/// A field that is added to warnings and errors. See [`Log::annotate`].
#[derive(Debug)]
pub struct Annotation {
    /// The name of the field.
    pub name: &'static str,
    /// Gets the message and the encoded fields of a line, and `context`. Returns the value of the field, if the line needs it.
    pub value: fn(&str, &str) -> Option<String>,
    /// The second argument of `value`.
    pub context: String,
}

impl Drop for Shared {
    fn drop(&mut self) {
        self.queue.close();
    }
}

impl Log {
    /// Opens the outputs and starts the thread that writes. Call it before other threads run: only then can the time
    /// zone be read; later lines are in UTC.
    ///
    /// # Errors
    /// [`Error::Open`], [`Error::Journal`], [`Error::Thread`].
    pub fn start(options: &Options) -> Result<Self, Error> {
        let clock = Clock::local();
        Self::run(options, clock, output::open(options, clock)?)
    }

    /// A log into `writer` instead of the outputs of `options`, with a clock of its own. For tests.
    ///
    /// # Errors
    /// [`Error::Thread`].
    pub fn to_writer(
        options: &Options,
        clock: Clock,
        writer: Box<dyn io::Write + Send>,
    ) -> Result<Self, Error> {
        Self::run(options, clock, vec![writer])
    }

    fn run(options: &Options, clock: Clock, outputs: Vec<output::Output>) -> Result<Self, Error> {
        let encoder = Encoder::new(options.style, clock);
        let queue = Arc::new(Queue::new(QUEUE_BYTES_MAX));
        let writing = Arc::clone(&queue);
        let report = move |count: u64| dropped_line(&encoder, count);
        std::thread::Builder::new()
            .name("log".to_owned())
            .spawn(move || writing.write_to(outputs, report))
            .map_err(Error::Thread)?;
        Ok(Self {
            shared: Arc::new(Shared { level: options.level, encoder, queue, annotation: OnceLock::new() }),
        })
    }

    /// Makes this the log of the whole program.
    ///
    /// # Errors
    /// [`Error::Installed`] when there is one.
    pub fn install(&self) -> Result<(), Error> {
        clock::INSTALLED.get_or_init(|| self.encoder().clock);
        let subscriber = tracing_subscriber::registry().with(self.layer());
        tracing::subscriber::set_global_default(subscriber).map_err(|_| Error::Installed)
    }

    /// Adds `annotation` to later warnings and errors. Only the first call counts.
    pub fn annotate(&self, annotation: Annotation) {
        self.shared.annotation.get_or_init(|| annotation);
    }

    /// The layer that feeds this log from `tracing`.
    pub fn layer(&self) -> LogLayer {
        LogLayer::new(self.clone())
    }

    /// Least level that is written.
    pub fn level(&self) -> Level {
        self.shared.level
    }

    /// Writes a line whose fields are known only at run time. Everything else uses the macros of `tracing`.
    #[track_caller]
    pub fn write(&self, level: Level, message: &str, fields: &[(&str, Value<'_>)]) {
        if level < self.level() {
            return;
        }
        let location = Location::caller();
        let caller = Caller { file: location.file(), line: location.line() };
        let mut encoded = self.shared.encoder.fields();
        for (name, value) in fields {
            encoded.push(name, *value);
        }
        let head = Head { level, logger: None, caller };
        self.append(&head, message, encoded);
    }

    /// Lines dropped so far because the queue was full.
    pub fn dropped(&self) -> u64 {
        self.shared.queue.dropped()
    }

    /// Waits until everything logged so far is written, for at most two seconds: a stuck pipe must not keep a program
    /// from ending. Returns whether it was.
    pub fn flush(&self) -> bool {
        self.shared.queue.flush()
    }

    fn encoder(&self) -> &Encoder {
        &self.shared.encoder
    }

    fn append(&self, head: &Head<'_>, message: &str, mut fields: Fields) {
        if head.level >= Level::Warn
            && let Some(Annotation { name, value, context }) = self.shared.annotation.get()
            && let Some(text) = value(&format!("{message} {}", fields.as_str()), context)
        {
            fields.push_text(name, &text);
        }
        self.shared.queue.push(self.encoder().line(head, message, &fields).as_bytes());
    }
}

fn dropped_line(encoder: &Encoder, count: u64) -> String {
    let mut fields = encoder.fields();
    fields.push("count", Value::Uint(count));
    let head = Head { level: Level::Warn, logger: None, caller: Caller { file: file!(), line: line!() } };
    encoder.line(&head, "dropped log lines because the outputs are too slow", &fields)
}

/// Bytes of lines that may wait to be written: some ten thousand lines.
const QUEUE_BYTES_MAX: usize = 4 << 20;
