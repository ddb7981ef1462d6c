//! The counters of `/v2/stats/store` and of the metrics.

use crate::v2store::error::Code;
use crate::v2store::event::Action;
use crate::v2store::json::{Object, Value};
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};

const NAMES: [&str; 15] = [
    "getsSuccess",
    "getsFail",
    "setsSuccess",
    "setsFail",
    "deleteSuccess",
    "deleteFail",
    "updateSuccess",
    "updateFail",
    "createSuccess",
    "createFail",
    "compareAndSwapSuccess",
    "compareAndSwapFail",
    "compareAndDeleteSuccess",
    "compareAndDeleteFail",
    "expireCount",
];

/// Local to a member, and shared by all clones of its store, since reads count too.
#[derive(Debug, Default)]
pub(crate) struct Stats {
    /// Saved in snapshots.
    outcomes: [AtomicU64; NAMES.len()],
    /// By [`Action`], since the store was loaded: a metric must not jump to the leader's count.
    pub actions: [AtomicU64; Action::Expire as usize + 1],
    pub recursive_gets: AtomicU64,
}

impl Stats {
    pub fn count(&self, action: Action, error: Option<Code>) {
        self.actions[action as usize].fetch_add(1, Relaxed);
        self.count_outcome(action, error);
    }

    pub fn count_get(&self, recursive: bool, error: Option<Code>) {
        let counter = if recursive { &self.recursive_gets } else { &self.actions[Action::Get as usize] };
        counter.fetch_add(1, Relaxed);
        self.count_outcome(Action::Get, error);
    }

    /// Counts an operation as etcd does, where some rejections are successes and one counts twice.
    fn count_outcome(&self, action: Action, error: Option<Code>) {
        let is_missing = matches!(error, Some(Code::KeyNotFound | Code::NotDir));
        let is_below_root = error.is_some_and(|code| code != Code::RootReadOnly);
        let (success, has_failed) = match action {
            Action::Get => (0, error.is_some()),
            Action::Set => (2, error.is_some()),
            Action::Delete => (4, is_below_root),
            Action::Update => (6, is_missing),
            Action::Create => (8, error.is_some()),
            Action::CompareAndSwap => (10, is_below_root),
            Action::CompareAndDelete => (12, is_missing),
            Action::Expire => (14, false),
        };
        self.outcomes[success + usize::from(has_failed)].fetch_add(1, Relaxed);
        if action == Action::Create && is_missing {
            self.count_outcome(Action::Set, error);
        }
    }

    pub fn from_json(value: Value<'_>) -> Self {
        let outcomes =
            NAMES.map(|name| AtomicU64::new(value.field(name).and_then(Value::number).unwrap_or(0)));
        Self { outcomes, ..Self::default() }
    }

    pub fn to_json(&self, watchers: usize) -> String {
        let mut out = Object::new();
        for (name, counter) in NAMES.iter().zip(&self.outcomes) {
            out.raw(name, counter.load(Relaxed));
        }
        out.raw("watchers", watchers).finish()
    }
}
