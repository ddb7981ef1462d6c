//! Checks that acknowledged writes, watch events and lists agree.

use std::collections::{BTreeMap, BTreeSet};

use anyhow::{Context, ensure};
use proto::mvccpb::{self, event::EventType};

use super::constants::MEMBERS;
use super::setup::Loaded;
use super::workload::{EVENTS, Name, Prefix, RESOURCES};

/// Identifies a write, also in an event that arrives before the response.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Change {
    pub(super) name: Name,
    /// The `mod_revision` that it replaces; 0 for a create.
    pub(super) previous: i64,
    pub(super) is_delete: bool,
}

impl Change {
    fn is_expiry(self) -> bool {
        self.is_delete && self.name.resource == EVENTS
    }
}

#[derive(Clone, Copy, Debug)]
pub(super) struct Event {
    pub(super) change: Change,
    pub(super) revision: i64,
}

impl Event {
    /// `cached` gives an object's `mod_revision` according to the earlier events, or 0 if it is absent.
    pub(super) fn parse(
        resource: usize,
        event: &mvccpb::Event,
        cached: impl FnOnce(Name) -> i64,
    ) -> anyhow::Result<Event> {
        let kv = event.kv.as_ref().context("an event without a key")?;
        let (name, is_delete) = (Name::parse(resource, &kv.key)?, event.r#type() == EventType::Delete);
        let previous = cached(name);
        let parsed = Event { change: Change { name, previous, is_delete }, revision: kv.mod_revision };
        let is_create = !is_delete && kv.create_revision == kv.mod_revision;
        ensure!(is_create == (previous == 0), "{parsed:?} does not follow from the earlier events");
        ensure!(is_delete == kv.value.is_empty(), "{parsed:?} has a value of {} bytes", kv.value.len());
        let prev_kv = event.prev_kv.as_ref().map(|it| (&it.key, it.mod_revision, it.value.is_empty()));
        let expected = (has_prev_kv(resource) && !is_create).then_some((&kv.key, previous, false));
        ensure!(prev_kv == expected, "the prev_kv of {parsed:?} is missing, wrong or unrequested");
        Ok(parsed)
    }
}

/// A watch cache knows the previous objects. A watch that kube-apiserver forwards to etcd asks for them.
pub(super) fn has_prev_kv(resource: usize) -> bool {
    resource == EVENTS
}

/// A digest of all pages of a list.
pub(super) struct List {
    pub(super) prefix: Prefix,
    pub(super) revision: i64,
    pub(super) count: i64,
    pub(super) mod_revision_sum: i64,
}

#[derive(Default)]
pub(super) struct Observations {
    /// The acknowledged writes, with their revisions if those are known.
    pub(super) writes: BTreeMap<Change, Option<i64>>,
    /// By API server and resource, in order of arrival.
    pub(super) events: [[Vec<Event>; RESOURCES.len()]; MEMBERS],
    pub(super) lists: Vec<List>,
}

impl Observations {
    pub(super) fn check(&self, loaded: &[Loaded]) -> anyhow::Result<()> {
        for (server, watchers) in self.events.iter().enumerate() {
            for (resource, events) in watchers.iter().enumerate() {
                let watcher = || format!("API server {server}'s watcher of {}", RESOURCES[resource].name);
                self.check_events(resource, events).with_context(watcher)?;
                for list in self.lists.iter().filter(|list| list.prefix.resource == resource) {
                    check_list(list, loaded, events).with_context(watcher)?;
                }
            }
        }
        Ok(())
    }

    /// The number of keys that were deleted with their leases.
    pub(super) fn expired(&self) -> usize {
        self.events[0][EVENTS].iter().filter(|event| event.change.is_expiry()).count()
    }

    fn check_events(&self, resource: usize, events: &[Event]) -> anyhow::Result<()> {
        let mut seen = BTreeSet::new();
        for event in events {
            ensure!(seen.insert(event.change), "repeated {event:?}");
            let is_written =
                self.writes.get(&event.change).is_some_and(|at| at.is_none_or(|at| at == event.revision));
            ensure!(is_written || event.change.is_expiry(), "no write matches {event:?}");
        }
        ensure!(events.is_sorted_by_key(|event| event.revision), "events are out of order");
        for change in self.writes.keys().filter(|change| change.name.resource == resource) {
            ensure!(seen.contains(change), "missed {change:?}");
        }
        Ok(())
    }
}

/// Replays the events up to the revision of the list.
fn check_list(list: &List, loaded: &[Loaded], events: &[Event]) -> anyhow::Result<()> {
    let initial = loaded.iter().filter(|(name, _)| list.prefix.contains(*name));
    let (mut count, mut sum) =
        initial.fold((0, 0), |(count, sum), (_, revision)| (count + 1, sum + revision));
    for &Event { change, revision } in events {
        if revision <= list.revision && list.prefix.contains(change.name) {
            count += i64::from(change.previous == 0) - i64::from(change.is_delete);
            sum += if change.is_delete { 0 } else { revision } - change.previous;
        }
    }
    let name = format!("the list of {} at revision {}", list.prefix.path(), list.revision);
    ensure!(list.count == count, "{name} has {} objects, expected {count}", list.count);
    ensure!(list.mod_revision_sum == sum, "{name} has objects of another revision");
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn name(number: u64) -> Name {
        Name { resource: EVENTS, number }
    }

    /// Checks an update, a create, an expiry and two lists after `edit`.
    fn verdict(edit: fn(&mut Vec<Event>, &mut List)) -> String {
        let event = |number, previous, is_delete, revision| Event {
            change: Change { name: name(number), previous, is_delete },
            revision,
        };
        let list = |revision, count, mod_revision_sum| List {
            prefix: Prefix::all(EVENTS),
            revision,
            count,
            mod_revision_sum,
        };
        let events = [event(0, 2, false, 3), event(1, 0, false, 4), event(1, 4, true, 5)];
        let mut observations =
            Observations { lists: vec![list(4, 2, 7), list(5, 1, 3)], ..Observations::default() };
        observations.writes.extend(events[..2].iter().map(|event| (event.change, Some(event.revision))));
        observations.events.iter_mut().for_each(|watchers| watchers[EVENTS] = events.to_vec());
        edit(&mut observations.events[2][EVENTS], &mut observations.lists[0]);
        observations.check(&[(name(0), 2)]).map_or_else(|error| format!("{error:#}"), |()| "valid".to_owned())
    }

    #[test]
    fn wrong_events_and_lists_are_detected() {
        for (verdict, expected) in [
            (verdict(|_, _| ()), "valid"),
            (verdict(|events, _| _ = events.remove(0)), "missed"),
            (verdict(|events, _| events.truncate(2)), "has 1 objects, expected 2"),
            (verdict(|events, _| events.push(events[2])), "repeated"),
            (verdict(|events, _| events.swap(0, 1)), "out of order"),
            (verdict(|events, _| events[0].change.previous = 1), "no write matches"),
            (verdict(|events, _| events[0].revision = 4), "no write matches"),
            (verdict(|_, list| list.count = 1), "has 1 objects, expected 2"),
            (verdict(|_, list| list.mod_revision_sum = 6), "another revision"),
        ] {
            assert!(verdict.contains(expected), "{verdict}, expected {expected}");
        }
    }

    #[test]
    fn an_event_must_continue_the_earlier_ones_with_prev_kv_as_requested() {
        use EventType::{Delete, Put};
        let is_valid = |resource, kind: EventType, revision, prev_kv: Option<i64>, cached| {
            let kv = |mod_revision, value: &'static str| mvccpb::KeyValue {
                key: name(1).key(),
                value: value.into(),
                create_revision: 2,
                mod_revision,
                ..Default::default()
            };
            let prev_kv = prev_kv.map(|revision| kv(revision, "v"));
            let kv = Some(kv(revision, if kind == Put { "v" } else { "" }));
            Event::parse(resource, &mvccpb::Event { r#type: kind.into(), kv, prev_kv }, |_| cached).is_ok()
        };
        assert!(is_valid(EVENTS, Put, 2, None, 0));
        assert!(is_valid(EVENTS, Delete, 3, Some(2), 2));
        assert!(!is_valid(EVENTS, Put, 3, None, 2));
        assert!(!is_valid(EVENTS, Delete, 3, None, 2));
        assert!(!is_valid(EVENTS, Delete, 4, Some(3), 2));
        assert!(is_valid(0, Put, 3, None, 2));
        assert!(is_valid(0, Delete, 3, None, 2));
        assert!(!is_valid(0, Put, 3, Some(2), 2));
        assert!(!is_valid(0, Put, 2, None, 2));
        assert!(!is_valid(0, Put, 3, None, 0));
        assert!(!is_valid(0, Delete, 3, None, 0));
    }
}
