//! What one subject was asked to do, and what it reported.

#[derive(Clone, Copy, PartialEq)]
pub(super) enum Verb {
    /// Creates a key that no other request writes.
    Put,
    /// Reads the key of the last acknowledged put, linearizably.
    Read,
}

/// Requests are named by their index in [`Record::requests`].
pub(super) enum Report {
    Succeeded(usize),
    /// A read found no key.
    Missing(usize),
    Failed(usize, String),
    Watching,
    /// With its revision.
    Event(i64),
    WatchEnded(String),
    Renewed,
    KeepAliveEnded,
}

#[derive(Clone, PartialEq)]
pub(super) enum Outcome {
    InFlight,
    Succeeded,
    Missing,
    Failed(String),
}

#[derive(Clone, Default)]
pub(super) struct Record {
    prefix: String,
    pub requests: Vec<(Verb, Outcome)>,
    pub is_watching: bool,
    /// The revisions that the watch delivered, in order.
    pub events: Vec<i64>,
    pub watch_error: Option<String>,
    pub renewals: usize,
    pub has_keep_alive_ended: bool,
}

impl Record {
    pub fn new(prefix: String) -> Self {
        Self { prefix, ..Self::default() }
    }

    /// Adds a request, and returns its ID and key.
    pub fn begin(&mut self, verb: Verb) -> (usize, String) {
        let id = self.requests.len();
        let key = match verb {
            Verb::Put => self.key(id),
            Verb::Read => self.acknowledged_keys().next_back().unwrap_or_else(|| FIRST_KEY.to_owned()),
        };
        self.requests.push((verb, Outcome::InFlight));
        (id, key)
    }

    pub fn add(&mut self, report: Report) {
        match report {
            Report::Succeeded(id) => self.requests[id].1 = Outcome::Succeeded,
            Report::Missing(id) => self.requests[id].1 = Outcome::Missing,
            Report::Failed(id, error) => self.requests[id].1 = Outcome::Failed(error),
            Report::Watching => self.is_watching = true,
            Report::Event(revision) => self.events.push(revision),
            Report::WatchEnded(error) => self.watch_error = Some(error),
            Report::Renewed => self.renewals += 1,
            Report::KeepAliveEnded => self.has_keep_alive_ended = true,
        }
    }

    pub fn count(&self, verb: Verb, outcome: &Outcome) -> usize {
        self.requests.iter().filter(|request| request.0 == verb && request.1 == *outcome).count()
    }

    pub fn acknowledged_keys(&self) -> impl DoubleEndedIterator<Item = String> {
        let ids = 0..self.requests.len();
        ids.filter(|id| self.requests[*id] == (Verb::Put, Outcome::Succeeded)).map(|id| self.key(id))
    }

    fn key(&self, id: usize) -> String {
        format!("{}{id}", self.prefix)
    }
}

/// Written before the subjects start, for the reads that precede the first acknowledged put.
pub(super) const FIRST_KEY: &str = "first";
