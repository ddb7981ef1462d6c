//! The `etcd` program: flags, logging, startup, signals and shutdown. `main` calls [`run`] and does nothing else.

use crate::bootstrap::directory::locked::start_when_unlocked;
use crate::bootstrap::directory::removal;
use crate::bootstrap::starter::NotStarted;
use crate::configure::data_dir;
use crate::configure::from_config::options;
use crate::error::StartError;
use crate::running::Running;
use crate::v2_proxy;
use config::{Action, Build, Config, Field, Notice};
use observe::log;
use observe::log::{Log, Value};
use os::signals::{Signal, Signals};
use os::unwind;
use server::driver::{Ended, fail_points};
use std::io::Write as _;
use std::sync::{Arc, OnceLock};
use std::time::Duration;
use stdx::gostd;

/// Runs the program with `args` (without its name) and the variables of its environment; returns the exit code.
pub fn run(args: &[String], env: &[(String, String)], build: Build) -> i32 {
    server::driver::heap_thread::own_process();
    // Before any thread, so that all of them inherit the mask.
    let signals = Signals::block();
    os::process::raise_fd_limit();
    if let Err(error) = fail_points::start(env) {
        eprintln!("{error}");
        return 1;
    }
    match config::parse(args, env, &read_config_file) {
        Ok((Action::PrintVersion, _)) => print(&config::version_text(build), ""),
        Ok((Action::PrintHelp, _)) => print(&config::flags_text(), config::SHORT_USAGE),
        Ok((Action::Run(mut config), notices)) => match start_log(&config.logging) {
            Ok(log) => serve(&mut config, &notices, args, build, &log, signals),
            Err(code) => code,
        },
        Err(failure) => {
            eprint!("{}", failure.stderr);
            if let Ok(log) = start_log(&failure.logging) {
                write_notices(&log, &failure.notices);
                log.flush();
            }
            failure.exit_code
        }
    }
}

/// Reads a configuration file in any encoding that Go etcd accepts, for [`config::parse`].
///
/// # Errors
/// The file is unreadable, too large or badly encoded. The message omits the path.
pub fn read_config_file(path: &str) -> Result<String, String> {
    let bytes = os::read_at_most(&gostd::arg::to_path(path), config::FILE_BYTES_MAX);
    config::decode_file(&bytes.map_err(|error| os::words(&error))?)
}

fn print(stdout: &str, stderr: &str) -> i32 {
    eprint!("{stderr}");
    // A reader that closes the pipe early is not an error.
    let _ = std::io::stdout().write_all(stdout.as_bytes());
    0
}

fn start_log(logging: &config::Logging) -> Result<Log, i32> {
    let options = log::Options {
        level: level(logging.level),
        style: match logging.style {
            config::Style::Json => log::Style::Json,
            config::Style::Console => log::Style::Console,
            config::Style::Capnslog => log::Style::Capnslog,
        },
        outputs: logging.outputs.clone(),
        rotation: logging.rotation.map(|rotation| log::Rotation {
            bytes_max: u64::from(if rotation.maxsize == 0 { 100 } else { rotation.maxsize }) << 20,
            days_max: rotation.maxage,
            files_max: rotation.maxbackups as usize,
            is_local_time: rotation.localtime,
            compresses: rotation.compress,
        }),
    };
    let started = Log::start(&options).and_then(|log| log.install().map(|()| log));
    started.map_err(|error| {
        let line = match &error {
            log::Error::Open { source, .. } => format!("{error}: {}", os::words(source)),
            _ => error.to_string(),
        };
        eprintln!("{}", gostd::redact::text(&line));
        1
    })
}

fn value(field: &Field) -> Value<'_> {
    match field {
        Field::Text(text) => Value::Text(text),
        Field::Number(number) => Value::Int(*number),
    }
}

fn level(level: config::Level) -> log::Level {
    match level {
        config::Level::Debug => log::Level::Debug,
        config::Level::Info => log::Level::Info,
        config::Level::Warn => log::Level::Warn,
        config::Level::Error => log::Level::Error,
        config::Level::DPanic => log::Level::DPanic,
        config::Level::Panic => log::Level::Panic,
        config::Level::Fatal => log::Level::Fatal,
    }
}

fn write_notices(log: &Log, notices: &[Notice]) {
    for notice in notices {
        let fields: Vec<_> = notice.fields.iter().map(|(name, field)| (*name, value(field))).collect();
        log.write(level(notice.level), &notice.message, &fields);
    }
}

fn serve(
    config: &mut Config,
    notices: &[Notice],
    args: &[String],
    build: Build,
    log: &Log,
    signals: std::io::Result<Signals>,
) -> i32 {
    let program = std::env::args_os().next().unwrap_or_default().to_string_lossy().into_owned();
    let words = gostd::redact::arguments(std::iter::once(&program).chain(args));
    tracing::info!(args = log::Json::strings(words).value(), "Running: ");
    write_notices(log, notices);
    if let Some(path) = config_file(config) {
        // Remedies name flags, which this member would ignore.
        let (value, context) = (config::advice_for_file, path.to_owned());
        log.annotate(log::Annotation { name: "config-file-keys", value, context });
    }
    advertise_own_address(config);
    let running = match begin(config, build, log, signals) {
        Ok(Some(running)) => running,
        Ok(None) => return finish(config, log, &Ended::Removed),
        Err(error) => {
            log.write(log::Level::Fatal, "discovery failed", &[("error", Value::Text(&error))]);
            log.flush();
            return 1;
        }
    };
    let ended = running.wait_ended();
    if ended == Ended::Removed && config.settings.bool("auto-rejoin-removed") {
        removal::record(&config.data_path());
        // A member that never served clients was removed before this start, so it exits and may rejoin at once.
        if running.has_served() {
            if STOP_SIGNAL.get().is_none() {
                idle_until_signalled(config, &running);
            }
            return finish(config, log, &Ended::Stopped);
        }
    }
    finish(config, log, &ended)
}

fn config_file(config: &Config) -> Option<&str> {
    Some(config.settings.text("config-file")).filter(|path| !path.is_empty())
}

/// Logs why the member stopped, and returns the exit code.
fn finish(config: &Config, log: &Log, ended: &Ended) -> i32 {
    if let Ended::Failed(reason) = ended {
        log.write(
            log::Level::Fatal,
            "stopping the member after a fatal error",
            &[("error", Value::Text(reason))],
        );
        log.flush();
        return 1;
    }
    if *ended == Ended::Removed {
        let error = "the member has been permanently removed from the cluster";
        tracing::warn!(error, "server error");
        tracing::warn!("data-dir" = %config.data_dir, "data-dir used by this member must be removed");
    }
    crate::startup_log::shutdown(config, "closed etcd server");
    log.flush();
    // The signal is raised again with its default action, so that the parent sees what ended the process.
    match STOP_SIGNAL.get() {
        Some(signal) => os::signals::end_by(*signal),
        None => 0,
    }
}

/// Advertises this host's address in place of the default `localhost`, which remote peers and clients could not use.
fn advertise_own_address(config: &mut Config) {
    match dial::blocking::own_address() {
        Ok(host) => {
            if config.set_default_host(&host.to_string()) {
                tracing::info!(%host, "detected default host for advertise");
            }
        }
        Err(error) => tracing::info!(%error, "failed to detect default host"),
    }
}

/// Starts the member and serves clients. A v2 proxy runs in here, and returns only on failure. `None` if the data
/// directory is that of a removed member.
fn begin(
    config: &Config,
    build: Build,
    log: &Log,
    signals: std::io::Result<Signals>,
) -> Result<Option<Arc<Running>>, String> {
    let signals = signals.map_err(|error| format!("cannot wait for signals: {error}"))?;
    config.check_listeners().map_err(|error| error.to_string())?;
    let grace = Duration::from_secs(5) + 2 * config.election_timeout;
    watch_signals(signals, config, log.clone(), grace).map_err(|error| error.to_string())?;
    if v2_proxy::is_selected(config) {
        return Err(v2_proxy::run(config));
    }
    os::notify::extend_start_timeout().map_err(|error| StartError::Thread(error).to_string())?;
    crate::startup_log::starting(config, build);
    data_dir::look_at(&config.data_dir);
    let mut options = options(config)?;
    // Start heap profiling before boot, because the profile omits earlier allocations.
    if options.site.has_profiles && !os::heap::start() {
        tracing::debug!("heap profiling is unavailable");
    }
    options.site.compiler = build.compiler;
    options.waits_for_peers = true;
    let running = match start_when_unlocked(&options) {
        Ok(running) => Arc::new(running),
        Err(NotStarted { is_discovery_full: true, .. }) if v2_proxy::is_fallback(config) => {
            tracing::warn!("discovery cluster is full, falling back to proxy");
            return Err(v2_proxy::run(config));
        }
        Err(NotStarted { error, reason: Some(node::start::Reason::Removed), .. })
            if !config.settings.bool("force-new-cluster") =>
        {
            tracing::warn!(%error, "cannot start a removed member");
            notify_ready();
            return Ok(None);
        }
        Err(NotStarted { error, .. }) => return Err(error.to_string()),
    };
    let info = running.info();
    tracing::info!(
        "local-member-id" = %info.member,
        "cluster-id" = %info.cluster,
        "commit-index" = info.commit.0,
        "consistent-index" = info.consistent_index.0,
        "current-rev" = info.revision,
        "{}",
        if info.is_restart { "restarting local member" } else { "starting local member" }
    );
    if let Some(torn) = &info.repaired {
        tracing::warn!(torn = %torn, "repaired WAL");
    }
    if !info.corrected_members.is_empty() {
        tracing::warn!(
            members = ?info.corrected_members,
            "repaired membership records that an older release left inconsistent in the backend"
        );
    }
    for url in &config.listen_peer_urls {
        tracing::info!(address = %url.address(), "serving peer traffic");
    }
    crate::startup_log::listening(config, info.member);
    RUNNING.get_or_init(|| running.clone());
    match running.wait_ready() {
        Ok(()) => {}
        // A shutdown before the member was ready is not a failure.
        Err(StartError::Stopped) => return Ok(Some(running)),
        Err(StartError::Removed) => {
            notify_ready();
            return Ok(Some(running));
        }
        Err(error) => return Err(error.to_string()),
    }
    running.serve_clients().map_err(|error| error.to_string())?;
    announce_ready(config, &running);
    Ok(Some(running))
}

/// `--auto-rejoin-removed`: an exit would make the supervisor restart the member, which would join again at once.
fn idle_until_signalled(config: &Config, running: &Running) {
    tracing::warn!(
        "this member was removed from the cluster; it idles until it is stopped, and rejoins at its next start"
    );
    running.disconnect();
    let is_stopped = || STOP_SIGNAL.get().is_some();
    let served = options(config)
        .and_then(|options| removal::idle(&options, is_stopped).map_err(|error| error.to_string()));
    if let Err(error) = served {
        tracing::warn!(error, "cannot respond to probes");
        STOP_SIGNAL.wait();
    }
}

/// Tells systemd that the member is ready. A removed member does so too, as in Go: systemd counts an earlier exit as a failure,
/// whatever the exit code.
fn notify_ready() {
    // A failed notification is no reason to stop a working member.
    if let Err(error) = os::notify::ready() {
        tracing::warn!(error = %error, "failed to notify init daemon");
    }
}

fn announce_ready(config: &Config, running: &Running) {
    if config.settings.bool("enable-pprof") {
        tracing::info!(path = "/debug/pprof", "pprof is enabled");
    }
    if config.settings.bool("enable-dashboard") {
        tracing::info!(path = "/dashboard", "dashboard is enabled");
    }
    let urls: Vec<_> = config.advertise_client_urls.iter().map(config::Url::as_str).collect();
    tracing::info!(
        "local-member-id" = %running.info().member,
        "local-member-attributes" = %format!("{{Name:{} ClientURLs:[{}]}}", config.name, urls.join(" ")),
        "cluster-id" = %running.info().cluster,
        "publish-timeout" = ?running.member().limits.request_timeout,
        "published local member to cluster through raft"
    );
    tracing::info!("ready to serve client requests");
    notify_ready();
    if let Some(path) = config_file(config).filter(|_| config.settings.bool("force-new-cluster")) {
        tracing::warn!(
            path,
            "remove force-new-cluster from the configuration file now; with it, the member does not restart once it has peers"
        );
    }
    let (grpc, http) = (&config.listen_client_urls, &config.listen_client_http_urls);
    let traffic = if http.is_empty() { "grpc+http" } else { "grpc" };
    let urls = grpc.iter().map(|url| (url, traffic)).chain(http.iter().map(|url| (url, "http")));
    for (url, traffic) in urls {
        if url.scheme().is_tls() {
            tracing::info!(traffic, address = %url.address(), "serving client traffic securely");
        } else {
            tracing::info!(
                traffic,
                address = %url.address(),
                "serving client traffic insecurely; this is strongly discouraged!"
            );
        }
    }
}

/// The member, for the thread that waits for signals; empty while it starts.
static RUNNING: OnceLock<Arc<Running>> = OnceLock::new();
/// The signal that stops the program.
static STOP_SIGNAL: OnceLock<Signal> = OnceLock::new();

/// Starts the thread that waits for a signal, and shuts the member down gracefully. As in Go etcd, later signals are ignored.
fn watch_signals(signals: Signals, config: &Config, log: Log, grace: Duration) -> std::io::Result<()> {
    let config = config.clone();
    let watch = move || {
        let Ok(first) = signals.wait() else { return };
        STOP_SIGNAL.get_or_init(|| first);
        tracing::info!(signal = first.name(), "received signal; shutting down");
        let Some(running) = RUNNING.get() else {
            // No client has been served yet, and whatever was acknowledged to a peer is durable (contract C3).
            log.flush();
            os::signals::end_by(first)
        };
        crate::startup_log::shutdown(&config, "closing etcd server");
        let stopping = unwind::spawn_thread("stop", move || running.shut_down(grace));
        if stopping.is_err() {
            os::signals::end_by(first)
        }
    };
    unwind::spawn_thread("signals", watch).map(drop)
}
