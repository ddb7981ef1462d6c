//! Lines in the form of the original's log, for those who read them by machine.

use time::OffsetDateTime;

/// A line with fields behind its message, for stderr.
pub(crate) fn log_line(level: &str, message: &str, fields: &[(&str, &str)]) -> String {
    let now = OffsetDateTime::now_utc();
    let time = format!(
        "{:04}-{:02}-{:02}T{:02}:{:02}:{:02}.{:06}Z",
        now.year(),
        u8::from(now.month()),
        now.day(),
        now.hour(),
        now.minute(),
        now.second(),
        now.microsecond()
    );
    let mut line = format!("{{\"level\":\"{level}\",\"ts\":\"{time}\",\"caller\":\"ctl/log.rs\",\"msg\":");
    stdx::json::push_string(&mut line, message);
    for (name, value) in fields {
        line.push(',');
        stdx::json::push_string(&mut line, name);
        line.push(':');
        stdx::json::push_string(&mut line, value);
    }
    line.push('}');
    line
}

/// Prints why `endpoint` cannot be reached.
pub(crate) fn connect_failure(endpoint: &str, cause: &str) {
    crate::output::log(log_line(
        "warn",
        "failed to connect to endpoint",
        &[("endpoint", endpoint), ("error", cause)],
    ));
}

/// Prints what the client library does, in the form of gRPC's lines for Go's client, which `--debug` shows.
pub(crate) fn debug_line(text: &str) {
    let now = OffsetDateTime::now_utc();
    let (date, time) = (now.date(), now.time());
    crate::output::log(format!(
        "{:04}/{:02}/{:02} {:02}:{:02}:{:02} INFO: [core] {text}",
        date.year(),
        u8::from(date.month()),
        date.day(),
        time.hour(),
        time.minute(),
        time.second()
    ));
}
