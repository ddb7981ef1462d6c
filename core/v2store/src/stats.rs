//! The counters of `/v2/stats/store`.

use crate::error::Code;
use crate::event::Action;
use crate::json::{Object, Value};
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
pub(crate) struct Stats([AtomicU64; NAMES.len()]);

impl Stats {
    /// Counts an operation as etcd does, where some rejections are successes and one counts twice.
    pub fn count(&self, action: Action, error: Option<Code>) {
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
        self.0[success + usize::from(has_failed)].fetch_add(1, Relaxed);
        if action == Action::Create && is_missing {
            self.count(Action::Set, error);
        }
    }

    pub fn from_json(value: Value<'_>) -> Self {
        Self(NAMES.map(|name| AtomicU64::new(value.field(name).and_then(Value::number).unwrap_or(0))))
    }

    pub fn to_json(&self, watchers: usize) -> String {
        let mut out = Object::new();
        for (name, counter) in NAMES.iter().zip(&self.0) {
            out.raw(name, counter.load(Relaxed));
        }
        out.raw("watchers", watchers).finish()
    }
}
