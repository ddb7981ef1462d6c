//! What the client must know about a method of the API to send it.

/// A method of the API.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Method {
    pub path: &'static str,
    /// A request may be sent again although it may have been processed.
    pub is_repeatable: bool,
    /// A member cannot serve it without a leader, so the client tries other endpoints before it waits for an election.
    pub needs_leader: bool,
    pub shape: Shape,
}

/// How long an RPC lasts, and who sends how many messages.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Shape {
    /// The response comes soon, in one message or several.
    Short,
    /// The response begins soon, and is then read at the client's pace.
    Paced,
    /// The server may withhold its one response indefinitely.
    Blocking,
    /// The server sends messages at the client's pace.
    Download,
    /// Both sides send messages, indefinitely.
    Exchange,
}

/// A method that changes nothing, or that clientv3 repeats because a second request changes nothing more.
pub(crate) const fn repeatable(path: &'static str) -> Method {
    Method { is_repeatable: true, ..once(path) }
}

/// A method whose request must not be processed twice.
pub(crate) const fn once(path: &'static str) -> Method {
    Method { path, is_repeatable: false, needs_leader: false, shape: Shape::Short }
}

impl Method {
    pub(crate) const fn needing_leader(self, needs_leader: bool) -> Self {
        Self { needs_leader, ..self }
    }

    pub(crate) const fn shaped(self, shape: Shape) -> Self {
        Self { shape, ..self }
    }
}
