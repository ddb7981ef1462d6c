//! Reads and writes.

use crate::v2store::error::{Code, Error};
use crate::v2store::event::{Action, Change, Event, Node};
use crate::v2store::path::{ancestors, clean_path};
use crate::v2store::recent_events::RecentEvents;
use crate::v2store::request::Request;
use crate::v2store::stats::Stats;
use crate::v2store::timestamp::SECOND;
use crate::v2store::tree::{Entry, Tree};
use bytes::Bytes;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;

/// The directories that always exist: the root, membership, and the clients' keys.
const READ_ONLY: [&[u8]; 3] = [b"/", b"/0", b"/1"];
/// A key created with an expiration before the year 2000 is permanent.
const EXPIRATION_MIN: i64 = 946_684_800 * SECOND;

/// The v2 store. A clone takes constant time and is unaffected by later writes.
#[derive(Clone, Debug)]
pub struct Store {
    pub(crate) tree: Tree,
    pub(crate) index: u64,
    pub(crate) history: RecentEvents,
    pub(crate) stats: Arc<Stats>,
}

/// Compares the replicated state: keys and index.
impl PartialEq for Store {
    fn eq(&self, other: &Self) -> bool {
        self.index == other.index && self.tree == other.tree
    }
}

impl Eq for Store {}

impl Default for Store {
    fn default() -> Self {
        Self::new()
    }
}

impl Store {
    /// A store with the empty directories `/0` and `/1`.
    pub fn new() -> Self {
        let mut tree = Tree::default();
        for path in READ_ONLY {
            tree.insert(Entry::directory(Bytes::from_static(path), 0));
        }
        Self { tree, index: 0, history: RecentEvents::default(), stats: Arc::default() }
    }

    /// The index of the last change.
    pub fn index(&self) -> u64 {
        self.index
    }

    /// The earliest expiration of a key.
    pub fn next_expiration(&self) -> Option<i64> {
        self.tree.first_to_expire()?.expiration
    }

    /// Whether any key has a TTL.
    pub fn has_ttl_keys(&self) -> bool {
        self.next_expiration().is_some()
    }

    /// Whether the store holds more than membership.
    pub fn has_user_data(&self) -> bool {
        self.tree
            .children(b"/")
            .chain(self.tree.children(b"/1"))
            .any(|entry| !READ_ONLY.contains(&&*entry.path))
    }

    /// Drops the oldest events until the values of the others have at most `bytes_max`. The newest always stays.
    pub fn trim_history(&mut self, bytes_max: usize) {
        self.history.trim(bytes_max);
    }

    /// Whether the keys or the history show a write by a client.
    pub fn was_used(&self) -> bool {
        self.has_user_data() || self.history.since(0).any(|event| !event.node.key.starts_with(b"/0/"))
    }

    /// The operations of one kind since this store was loaded, failed ones included. Recursive gets are counted apart.
    pub fn action_count(&self, action: Action) -> u64 {
        self.stats.actions[action as usize].load(Relaxed)
    }

    /// The recursive gets since this store was loaded.
    pub fn recursive_get_count(&self) -> u64 {
        self.stats.recursive_gets.load(Relaxed)
    }

    /// The body of `/v2/stats/store`.
    pub fn stats_json(&self, watchers: usize) -> String {
        self.stats.to_json(watchers)
    }

    /// The value of a key. Not counted as a read.
    pub fn value(&self, path: &str) -> Option<&Bytes> {
        self.tree.get(&clean_path(path.as_bytes()))?.value.as_ref()
    }

    /// The paths of a directory's children, hidden ones included. Not counted as a read.
    pub fn children(&self, path: &str) -> Vec<Bytes> {
        self.tree.children(&clean_path(path.as_bytes())).map(|entry| entry.path.clone()).collect()
    }

    /// Reads a key, or lists a directory in sorted order without its hidden keys.
    ///
    /// # Errors
    /// If the key does not exist.
    pub fn get(&self, path: &[u8], recursive: bool, now: i64) -> Result<Event, Error> {
        let found = self.find(&clean_path(path));
        self.stats.count_get(recursive, found.as_ref().err().map(|error| error.code));
        let entry = found?;
        let listing = if recursive {
            let visible = self.tree.descendants(&entry.path, |entry| !entry.is_hidden());
            visible.map(|(depth, entry)| (depth, entry.to_node(now))).collect()
        } else {
            let visible = self.tree.children(&entry.path).filter(|entry| !entry.is_hidden());
            visible.map(|entry| (1, entry.to_node(now))).collect()
        };
        Ok(Event { listing, etcd_index: self.index, ..Event::new(Action::Get, entry.to_node(now)) })
    }

    /// Applies a committed request and appends its effects to `changes`. Only `SYNC` has no event.
    ///
    /// # Errors
    /// The client's error. Keys and index are then unchanged.
    pub fn apply(
        &mut self,
        request: &Request,
        now: i64,
        changes: &mut Vec<Change>,
    ) -> Result<Option<Event>, Error> {
        let compares = request.prev_index != 0 || !request.prev_value.is_empty();
        let action = match (request.method.as_str(), request.prev_exist) {
            ("POST", _) | ("PUT", Some(false)) => Action::Create,
            ("PUT", _) if compares => Action::CompareAndSwap,
            ("PUT", Some(true)) => Action::Update,
            ("PUT", None) => Action::Set,
            ("DELETE", _) if compares => Action::CompareAndDelete,
            ("DELETE", _) => Action::Delete,
            ("QGET", _) => return self.get(&request.path, request.recursive, now).map(Some),
            ("SYNC", _) => {
                changes.extend(std::iter::from_fn(|| self.expire_one(request.time, now)));
                return Ok(None);
            }
            _ => return Err(Error::internal("etcdserver: unknown method")),
        };
        let change = self.write(action, request, now)?;
        let event = Event::clone(&change.event);
        changes.push(change);
        Ok(Some(event))
    }

    /// Creates a permanent key.
    ///
    /// # Errors
    /// If it exists, or an ancestor is not a directory.
    pub fn create(&mut self, path: &str, value: &str) -> Result<Event, Error> {
        self.write_plain(Action::Create, path, value)
    }

    /// Creates or replaces a permanent key.
    ///
    /// # Errors
    /// If it is a directory, or an ancestor is not.
    pub fn set(&mut self, path: &str, value: &str) -> Result<Event, Error> {
        self.write_plain(Action::Set, path, value)
    }

    /// Changes the value of a key.
    ///
    /// # Errors
    /// If it is missing or a directory.
    pub fn update(&mut self, path: &str, value: &str) -> Result<Event, Error> {
        self.write_plain(Action::Update, path, value)
    }

    /// Deletes a key with its descendants.
    ///
    /// # Errors
    /// If it is missing or read-only.
    pub fn delete(&mut self, path: &str) -> Result<Event, Error> {
        self.write_plain(Action::Delete, path, "")
    }

    fn write_plain(&mut self, action: Action, path: &str, value: &str) -> Result<Event, Error> {
        let request = Request { val: value.to_owned().into(), recursive: true, ..Request::new("", path) };
        self.write(action, &request, 0).map(|change| Arc::unwrap_or_clone(change.event))
    }

    fn write(&mut self, action: Action, request: &Request, now: i64) -> Result<Change, Error> {
        let suffix =
            if request.method == "POST" { format!("/{:020}", self.index + 1) } else { String::new() };
        let path = clean_path(&[&request.path, suffix.as_bytes()].concat());
        let checked = self.check(action, &path, request);
        self.stats.count(action, checked.as_ref().err().map(|error| error.code));
        Ok(match (action, checked?.cloned()) {
            (Action::Delete | Action::CompareAndDelete, Some(old)) => self.remove(action, &old, now),
            (_, old) => self.put(action, path, request, old, now),
        })
    }

    /// Checks every precondition of a write, and returns the entry that it replaces.
    fn check(&self, action: Action, path: &Bytes, request: &Request) -> Result<Option<&Entry>, Error> {
        if READ_ONLY.contains(&&**path) && action != Action::CompareAndDelete {
            return Err(Error::new(Code::RootReadOnly, "/", self.index));
        }
        let may_create = action == Action::Create || action == Action::Set && !request.refresh();
        let old = match self.find(path) {
            Err(error) if may_create && error.code == Code::KeyNotFound => return Ok(None),
            found => found?,
        };
        let code = match (action, &old.value) {
            (Action::Create, _) => Code::NodeExist,
            (_, Some(value)) => return self.compare(request, value, old.modified).map(|()| Some(old)),
            (Action::Delete, None) if request.recursive || request.dir => {
                if request.recursive || self.tree.children(path).next().is_none() {
                    return Ok(Some(old));
                }
                Code::DirNotEmpty
            }
            // etcd 3.5 cannot update the TTL of a directory, and replicas must agree.
            (Action::Update, None) if request.val.is_empty() => {
                return Err(Error::internal([b"nodePath ", &path[..], b" : Not a file ()"].concat()));
            }
            (_, None) => Code::NotFile,
        };
        Err(Error::new(code, path, self.index))
    }

    fn compare(&self, request: &Request, value: &[u8], modified: u64) -> Result<(), Error> {
        let mut mismatches = Vec::new();
        if !request.prev_value.is_empty() && request.prev_value != value {
            mismatches.push([b"[", &request.prev_value[..], b" != ", value, b"]"].concat());
        }
        if request.prev_index != 0 && request.prev_index != modified {
            mismatches.push(format!("[{} != {modified}]", request.prev_index).into_bytes());
        }
        if mismatches.is_empty() {
            Ok(())
        } else {
            Err(Error::new(Code::TestFailed, mismatches.join(&b' '), self.index))
        }
    }

    /// Looks up a clean path. An error names the first segment that is missing or not a directory.
    fn find(&self, path: &Bytes) -> Result<&Entry, Error> {
        self.tree.get(path).ok_or_else(|| {
            let obstacle = ancestors(path).find_map(|ancestor| match self.tree.get(&ancestor) {
                None => Some((Code::KeyNotFound, ancestor)),
                Some(entry) => (!entry.is_dir()).then_some((Code::NotDir, ancestor)),
            });
            let (code, cause) = obstacle.unwrap_or_else(|| (Code::KeyNotFound, path.clone()));
            Error { code, cause, index: self.index }
        })
    }

    fn put(
        &mut self,
        action: Action,
        path: Bytes,
        request: &Request,
        old: Option<Entry>,
        now: i64,
    ) -> Change {
        let index = self.index + 1;
        if old.is_none() {
            for ancestor in ancestors(&path) {
                if self.tree.get(&ancestor).is_none() {
                    self.tree.insert(Entry::directory(ancestor, index));
                }
            }
        }
        let refresh = request.refresh() && action != Action::Create;
        let mut entry = Entry::directory(path, index);
        entry.expiration = Some(request.expiration).filter(|time| *time != 0);
        entry.value = match &old {
            Some(old) if refresh => old.value.clone(),
            // A copy, so that the key does not keep a whole WAL or network buffer alive.
            _ => Some(Bytes::copy_from_slice(&request.val)),
        };
        match &old {
            Some(old) if action != Action::Set => entry.created = old.created,
            _ => {
                entry.expiration.take_if(|time| *time < EXPIRATION_MIN);
                entry.value.take_if(|_| request.dir);
            }
        }
        let event = Event {
            prev_node: old.map(|old| old.to_node(now)),
            refresh,
            ..Event::new(action, entry.to_node(now))
        };
        self.tree.insert(entry);
        self.record(event, Vec::new())
    }

    fn remove(&mut self, action: Action, old: &Entry, now: i64) -> Change {
        let node = Node {
            key: old.path.clone(),
            dir: old.is_dir(),
            modified_index: self.index + 1,
            created_index: old.created,
            ..Node::default()
        };
        let removed = self.tree.remove(&old.path);
        self.record(Event { prev_node: Some(old.to_node(now)), ..Event::new(action, node) }, removed)
    }

    fn expire_one(&mut self, cutoff: i64, now: i64) -> Option<Change> {
        let old = self.tree.first_to_expire().filter(|entry| entry.expiration <= Some(cutoff))?.clone();
        self.stats.count(Action::Expire, None);
        Some(self.remove(Action::Expire, &old, now))
    }

    fn record(&mut self, event: Event, removed: Vec<Bytes>) -> Change {
        self.index = event.etcd_index;
        let event = Arc::new(event);
        self.history.push(event.clone());
        Change { event, removed }
    }
}
