//! The safety properties, checked against what has happened so far.

use crate::fingerprint;
use crate::member::Id;
use crate::table::Outcome;
use crate::trace::shown_entry;
use proto::raftpb::Entry;
use std::hash::{Hash, Hasher};
use std::rc::Rc;

#[derive(Clone, Debug, Default)]
pub struct Observations {
    /// The entries that any member has taken as committed, from index 1.
    pub committed: Vec<Entry>,
    /// Each term that was won, and by whom.
    leaders: Vec<(u64, Id)>,
    /// For each read, the last index that was committed when it began.
    reads: Vec<u64>,
    /// So many members were restored to old copies. Two of three begin another history, and each member then checks its own.
    restored: u8,
    fingerprint: u64,
}

impl Hash for Observations {
    fn hash<H: Hasher>(&self, hasher: &mut H) {
        self.fingerprint.hash(hasher);
    }
}

impl Observations {
    pub fn new(committed: Vec<Entry>) -> Rc<Self> {
        Rc::new(Self { committed, ..Self::default() })
    }

    fn change(this: &mut Rc<Self>, change: impl FnOnce(&mut Self)) {
        let history = Rc::make_mut(this);
        change(history);
        history.fingerprint = fingerprint::of(&(&history.committed, &history.leaders, &history.reads));
    }

    pub fn restore_copy(this: &mut Rc<Self>) {
        Self::change(this, |history| history.restored += 1);
    }

    pub fn has_forked(&self) -> bool {
        self.restored > 1
    }

    /// Returns the number of the new read.
    pub fn begin_read(this: &mut Rc<Self>) -> u8 {
        Self::change(this, |history| history.reads.push(history.committed.len() as u64));
        this.reads.len() as u8 - 1
    }

    /// Checks and records a step of member `id`.
    pub fn record(this: &mut Rc<Self>, id: Id, outcome: &Outcome) -> Result<(), String> {
        if this.has_forked() {
            return Ok(());
        }
        if let Some(term) = outcome.won {
            if let Some((_, first)) = this.leaders.iter().find(|(won, _)| *won == term) {
                return Err(format!("term {term} is won twice: by member {first}, then by member {id}"));
            }
            Self::change(this, |history| history.leaders.push((term, id)));
        }
        for entry in &outcome.committed {
            match this.committed.get(entry.index as usize - 1) {
                Some(first) if first == entry => {}
                Some(first) => {
                    let (first, second) = (shown_entry(first), shown_entry(entry));
                    return Err(format!(
                        "a committed entry is lost: member {id} commits {second} in place of {first}"
                    ));
                }
                None => Self::change(this, |history| history.committed.push(entry.clone())),
            }
        }
        for &(read, index) in &outcome.reads {
            let committed = this.reads[usize::from(read)];
            if index < committed {
                return Err(format!(
                    "a read is stale: member {id} reads at index {index}, but {committed} was committed before"
                ));
            }
        }
        Ok(())
    }
}
