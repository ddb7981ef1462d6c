//! Notes: small facts about a timeline that its bases and segments cannot hold. The name is the whole content.

use crate::format::name::{Link, TimelineName};
use crate::format::standing::Standing;
use crate::store::{Store, StoreResult};
use crate::timelines::clock::Correction;
use bytes::Bytes;

/// At `time_us` the cluster had committed nothing after `at`, and the timeline reached `at`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Heartbeat {
    pub at: Link,
    pub time_us: u64,
    /// When the next one is due; 0 if the member has stopped.
    pub interval_us: u64,
    pub member: u64,
}

/// A voter has shut down at `time_us`, after it had applied `index`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Stop {
    pub member: u64,
    pub index: u64,
    pub time_us: u64,
    /// The number of voters that it knew, and a hash of their IDs.
    pub voter_count: u64,
    pub voters: u64,
}

/// A running member had followed `timeline` up to `index`, and then found it continued to `foreign`, which is not in its history.
///
/// Until its cluster commits another entry, its log is a prefix of the other cluster's. Only this tells the two apart.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Departure {
    pub timeline: TimelineName,
    pub index: u64,
    pub foreign: Link,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Note {
    /// The timeline's creator records its parent, if it has one.
    Start,
    /// The cluster followed `timeline` before, which then ended at index `end`. If it was restored from there, `revision`
    /// is the restored one; otherwise 0.
    Parent {
        timeline: TimelineName,
        end: u64,
        revision: i64,
    },
    /// The cluster was restored or promoted when this other timeline ended at index `end`. Written by releases up to 0.5.0.
    Follows {
        timeline: TimelineName,
        end: u64,
    },
    /// This history includes `timeline` up to `index`. Written by releases up to 0.5.0.
    Contains {
        timeline: TimelineName,
        index: u64,
    },
    /// A member was still on this timeline when another history had begun the timeline with this number.
    Saw(u32),
    Alive(Heartbeat),
    Clock(Correction),
    /// The base at `index` is encrypted to the recipients with this fingerprint.
    Key {
        index: u64,
        fingerprint: u64,
    },
    /// The base of this index and time was stored with this size and these first 8 bytes of a SHA-256.
    Stored {
        index: u64,
        time_us: u64,
        size: u64,
        digest: u64,
    },
    /// This member has encrypted to the recipients with this fingerprint.
    Encrypts {
        member: u64,
        fingerprint: u64,
    },
    /// The cluster has v2 keys.
    V2,
    Stopped(Stop),
    /// A switchover has handed the cluster over at this revision, so it has made no later change.
    HandedOver(i64),
    /// The log has the handover, and nothing more is archived.
    Ended,
    /// This member archives, in a cluster whose voters have this hash.
    Archives {
        member: u64,
        voters: u64,
    },
    Left(Departure),
    /// A member archives with this `--backup-max-lag`, in microseconds, which is above the default.
    MaxLag(u64),
    /// Whether the cluster that writes the timeline owns the archive. Of several, the greatest holds.
    Standing(Standing),
    /// This other timeline of the same epoch has another history.
    Rival(TimelineName),
    /// The operator has made the cluster that writes the timeline the owner of this epoch.
    Granted(u32),
    /// Asks the cluster whose archived log ends at this index to extend it, and to look at the archive.
    Knock(u64),
}

impl Note {
    pub fn path(&self, timeline: TimelineName) -> String {
        let name = match *self {
            Self::Start => "start".into(),
            Self::Parent { timeline, end, revision } => format!("parent_{timeline}_{end}_{revision}"),
            Self::Follows { timeline, end } => format!("follows_{timeline}_{end}"),
            Self::Contains { timeline, index } => format!("contains_{timeline}_{index}"),
            Self::Left(Departure { timeline, index, foreign }) => {
                format!("left_{timeline}_{index}_{}_{}", foreign.index, foreign.hash)
            }
            Self::Saw(number) => format!("saw_{number}"),
            Self::Alive(Heartbeat { at, time_us, interval_us, member }) => {
                format!("alive_{}_{}_{time_us}_{interval_us}_{member}", at.index, at.hash)
            }
            Self::Clock(Correction { after, last, from_us, to_us, shift_us, is_certain, serial }) => {
                format!("clock_{after}_{last}_{from_us}_{to_us}_{shift_us}_{is_certain}_{serial}")
            }
            Self::Key { index, fingerprint } => format!("key_{index}_{fingerprint}"),
            Self::Encrypts { member, fingerprint } => format!("encrypts_{member}_{fingerprint}"),
            Self::Stored { index, time_us, size, digest } => {
                format!("stored_{index}_{time_us}_{size}_{digest}")
            }
            Self::MaxLag(lag_us) => format!("lag_{lag_us}"),
            Self::Standing(standing) => standing.to_string(),
            Self::Rival(timeline) => format!("rival_{timeline}"),
            Self::Granted(epoch) => format!("granted_{epoch}"),
            Self::Knock(index) => format!("knock_{index}"),
            Self::V2 => "v2".into(),
            Self::Ended => "ended".into(),
            Self::HandedOver(revision) => format!("handed_{revision}"),
            Self::Archives { member, voters } => format!("archives_{member}_{voters}"),
            Self::Stopped(Stop { member, index, time_us, voter_count, voters }) => {
                format!("stopped_{member}_{index}_{time_us}_{voter_count}_{voters}")
            }
        };
        format!("{timeline}/note/{name}")
    }

    /// `None` for any other object.
    pub fn parse(timeline: TimelineName, path: &str) -> Option<Self> {
        fn next<'a, T: std::str::FromStr>(fields: &mut impl Iterator<Item = &'a str>) -> Option<T> {
            fields.next()?.parse().ok()
        }
        let name = path.rsplit('/').next()?;
        let it = &mut name.split('_');
        let note = match it.next()? {
            "start" => Self::Start,
            "parent" => Self::Parent {
                timeline: TimelineName::parse(it.next()?)?,
                end: next(it)?,
                revision: next(it)?,
            },
            "follows" => Self::Follows { timeline: TimelineName::parse(it.next()?)?, end: next(it)? },
            "contains" => Self::Contains { timeline: TimelineName::parse(it.next()?)?, index: next(it)? },
            "left" => Self::Left(Departure {
                timeline: TimelineName::parse(it.next()?)?,
                index: next(it)?,
                foreign: Link { index: next(it)?, hash: next(it)? },
            }),
            "saw" => Self::Saw(next(it)?),
            "alive" => Self::Alive(Heartbeat {
                at: Link { index: next(it)?, hash: next(it)? },
                time_us: next(it)?,
                interval_us: next(it)?,
                member: next(it)?,
            }),
            "clock" => Self::Clock(Correction {
                after: next(it)?,
                last: next(it)?,
                from_us: next(it)?,
                to_us: next(it)?,
                shift_us: next(it)?,
                is_certain: next(it)?,
                serial: next(it)?,
            }),
            "key" => Self::Key { index: next(it)?, fingerprint: next(it)? },
            "encrypts" => Self::Encrypts { member: next(it)?, fingerprint: next(it)? },
            "stored" => {
                Self::Stored { index: next(it)?, time_us: next(it)?, size: next(it)?, digest: next(it)? }
            }
            "lag" => Self::MaxLag(next(it)?),
            "v2" => Self::V2,
            "ended" => Self::Ended,
            "handed" => Self::HandedOver(next(it)?),
            "archives" => Self::Archives { member: next(it)?, voters: next(it)? },
            "stopped" => Self::Stopped(Stop {
                member: next(it)?,
                index: next(it)?,
                time_us: next(it)?,
                voter_count: next(it)?,
                voters: next(it)?,
            }),
            "rival" => Self::Rival(TimelineName::parse(it.next()?)?),
            "granted" => Self::Granted(next(it)?),
            "knock" => Self::Knock(next(it)?),
            _ => Self::Standing(Standing::parse(name)?),
        };
        (note.path(timeline) == path).then_some(note)
    }

    /// Some stores take an empty object for a directory, so a note has one byte.
    pub fn write(&self, store: &dyn Store, timeline: TimelineName) -> StoreResult<()> {
        store.create(&self.path(timeline), 1, &mut std::iter::once(Ok(Bytes::from_static(b"\n"))))
    }
}

/// Whether `path` is the name of a note of `timeline` that this release understands.
pub fn is_note(timeline: TimelineName, path: &str) -> bool {
    Note::parse(timeline, path).is_some()
}

/// The notes of one timeline, sorted.
#[derive(Clone, Debug, Default)]
pub(crate) struct Notes(pub Vec<Note>);

impl Notes {
    pub fn list(store: &dyn Store, timeline: TimelineName) -> StoreResult<Self> {
        let mut notes = Vec::new();
        store.list(&format!("{timeline}/note"), "", &mut |path, _| {
            notes.extend(Note::parse(timeline, path))
        })?;
        notes.sort_unstable();
        Ok(Self(notes))
    }

    pub fn has(&self, note: Note) -> bool {
        self.0.binary_search(&note).is_ok()
    }

    pub fn insert(&mut self, note: Note) {
        if let Err(position) = self.0.binary_search(&note) {
            self.0.insert(position, note);
        }
    }

    /// `None` if only releases up to 0.5.0 have written the timeline.
    pub fn standing(&self) -> Option<Standing> {
        self.0.iter().filter_map(|note| if let Note::Standing(it) = note { Some(*it) } else { None }).max()
    }

    /// The latest epoch that the operator has offered to the timeline's cluster.
    pub fn granted(&self) -> Option<u32> {
        self.0.iter().filter_map(|note| if let Note::Granted(it) = note { Some(*it) } else { None }).max()
    }

    pub fn rivals(&self) -> impl Iterator<Item = TimelineName> {
        self.0.iter().filter_map(|note| if let Note::Rival(it) = note { Some(*it) } else { None })
    }

    /// Whether a member that wrote these notes has found a second cluster at its URL.
    pub fn has_met_rival(&self) -> bool {
        self.0.iter().any(|note| matches!(note, Note::Saw(_) | Note::Left(_)))
    }

    pub fn heartbeats(&self) -> impl Iterator<Item = Heartbeat> {
        self.0.iter().filter_map(|note| if let Note::Alive(beat) = note { Some(*beat) } else { None })
    }

    /// The longest `--backup-max-lag` that a member has announced; 0 if none has.
    pub fn max_lag_us(&self) -> u64 {
        self.0.iter().map(|note| if let Note::MaxLag(lag_us) = note { *lag_us } else { 0 }).max().unwrap_or(0)
    }

    pub fn corrections(&self) -> impl Iterator<Item = Correction> {
        self.0.iter().filter_map(|note| if let Note::Clock(it) = note { Some(*it) } else { None })
    }

    /// Where this timeline's members left `timeline` to another history.
    pub fn departures(&self, timeline: TimelineName) -> impl Iterator<Item = Departure> {
        self.0.iter().filter_map(move |note| match note {
            Note::Left(it) if it.timeline == timeline => Some(*it),
            _ => None,
        })
    }

    /// The timelines that this one names as its parent.
    pub fn parents(&self) -> impl Iterator<Item = TimelineName> {
        self.0.iter().filter_map(|note| match note {
            Note::Parent { timeline, .. } => Some(*timeline),
            _ => None,
        })
    }

    /// The fingerprint of the recipients of the base at `index`; `None` if it is not encrypted.
    pub fn key_of(&self, base: u64) -> Option<u64> {
        self.0.iter().find_map(|note| match note {
            Note::Key { index, fingerprint } if *index == base => Some(*fingerprint),
            _ => None,
        })
    }
}
