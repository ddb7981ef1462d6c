//! What a response from `/debug/vars` shows, and the metrics of Go etcd do not.

use std::time::SystemTime;

#[derive(Clone, Debug, Default)]
pub(super) struct Variables {
    pub member_id: u64,
    /// With the program first.
    pub command_line: Vec<String>,
    /// The commit index of a leader whose Raft log goes beyond it.
    pub waits_after: Option<u64>,
    /// By how many seconds its clock is ahead of this machine's, at least and at most.
    pub clock_ahead: Option<[f64; 2]>,
}

impl Variables {
    /// `None` if the page is not a member's.
    pub(super) fn parse(
        response: &http::Response<String>,
        [sent, received]: [SystemTime; 2],
    ) -> Option<Self> {
        let page: serde_json::Value = serde_json::from_str(response.body()).ok()?;
        let raft = &page["raft.status"];
        let (id, commit) = (raft["id"].as_str()?, raft["commit"].as_u64()?);
        let date = response.headers().get(http::header::DATE).and_then(|date| date.to_str().ok());
        let date = date.and_then(|date| httpdate::parse_http_date(date).ok());
        Some(Self {
            member_id: u64::from_str_radix(id, 16).ok()?,
            command_line: serde_json::from_value(page["cmdline"].clone()).ok()?,
            waits_after: (raft["progress"][id]["match"].as_u64() > Some(commit)).then_some(commit),
            // The header is rounded down to a second, and a server may cache it for another.
            clock_ahead: date.map(|date| [seconds_after(date, received), seconds_after(date, sent) + 2.0]),
        })
    }
}

fn seconds_after(time: SystemTime, origin: SystemTime) -> f64 {
    time.duration_since(origin)
        .map_or_else(|before| -before.duration().as_secs_f64(), |after| after.as_secs_f64())
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::time::{Duration, UNIX_EPOCH};

    #[test]
    fn a_slow_response_widens_the_range_of_the_clock() {
        let page = r#"{"cmdline":["etcd"],"raft.status":{"id":"a","commit":4,"progress":{"a":{"match":5}}}}"#;
        let response = http::Response::builder().header("date", "Thu, 01 Jan 1970 00:00:30 GMT");
        let times = [25, 40].map(|seconds| UNIX_EPOCH + Duration::from_secs(seconds));
        let parsed = Variables::parse(&response.body(page.to_owned()).unwrap(), times).unwrap();
        assert_eq!(
            (parsed.member_id, parsed.waits_after, parsed.clock_ahead),
            (10, Some(4), Some([-10.0, 7.0]))
        );
        assert!(Variables::parse(&http::Response::new("[1]".to_owned()), times).is_none());
    }
}
