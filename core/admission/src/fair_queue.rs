//! Which step of an expensive request runs next on a thread.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::time::Duration;

/// Start-time fair queueing: the client that has used the least time goes next, however many requests it has waiting.
/// One client's requests take turns, and alternate with its [quick](FairQueue::push_quick) ones.
///
/// Invariant: `order` has exactly the clients with a waiting step, none of them before `virtual_time`.
#[derive(Debug)]
pub struct FairQueue<T> {
    flows: BTreeMap<u64, Flow<T>>,
    /// Used time and ID of the clients that wait.
    order: BTreeSet<(Duration, u64)>,
    /// The used time of the client that went last. One that was idle starts here, so it saves up nothing.
    virtual_time: Duration,
    /// Flows that the last sweep left.
    swept_len: usize,
}

#[derive(Debug)]
struct Flow<T> {
    used: Duration,
    /// Ordinary steps, and quick ones.
    waiting: [VecDeque<T>; 2],
    /// Which of the two went last.
    last: usize,
}

impl<T> Flow<T> {
    fn len(&self) -> usize {
        self.waiting[0].len() + self.waiting[1].len()
    }
}

impl<T> Default for FairQueue<T> {
    fn default() -> Self {
        Self { flows: BTreeMap::new(), order: BTreeSet::new(), virtual_time: Duration::ZERO, swept_len: 0 }
    }
}

impl<T> FairQueue<T> {
    /// Queues a step of `client`.
    pub fn push(&mut self, client: u64, step: T) {
        self.flow_for_push(client).waiting[0].push_back(step);
    }

    /// Queues a step that may be the only one of its request, and so should not wait for all of the client's long ones.
    pub fn push_quick(&mut self, client: u64, step: T) {
        self.flow_for_push(client).waiting[1].push_back(step);
    }

    fn flow_for_push(&mut self, client: u64) -> &mut Flow<T> {
        if self.flows.len() >= IDLE_FLOWS_MAX.max(2 * self.swept_len) {
            self.flows.retain(|_, flow| flow.len() > 0);
            self.swept_len = self.flows.len();
        }
        let flow = self.flows.entry(client).or_insert_with(|| Flow {
            used: Duration::ZERO,
            waiting: Default::default(),
            last: 0,
        });
        if flow.len() == 0 {
            flow.used = flow.used.max(self.virtual_time);
            self.order.insert((flow.used, client));
        }
        flow
    }

    /// The next step, with its client.
    pub fn pop(&mut self) -> Option<(u64, T)> {
        let &(used, client) = self.order.first()?;
        let flow = self.flows.get_mut(&client).expect("a client that waits is not swept");
        assert!(flow.len() > 0, "only a client with a step is in the order");
        assert!(used >= self.virtual_time, "virtual time never goes back");
        self.virtual_time = used;
        if flow.len() == 1 {
            self.order.pop_first();
        }
        if !flow.waiting[1 - flow.last].is_empty() {
            flow.last = 1 - flow.last;
        }
        Some((client, flow.waiting[flow.last].pop_front()?))
    }

    /// Notes how long a step of `client` took.
    pub fn charge(&mut self, client: u64, took: Duration) {
        let Some(flow) = self.flows.get_mut(&client) else { return };
        let is_waiting = self.order.remove(&(flow.used, client));
        flow.used += took.clamp(Duration::from_nanos(1), STEP_MAX);
        if is_waiting {
            self.order.insert((flow.used, client));
        }
    }
}

const IDLE_FLOWS_MAX: usize = 256;
/// A longer step was preempted, which is not its client's doing.
const STEP_MAX: Duration = Duration::from_millis(20);

#[cfg(test)]
mod tests {
    use super::*;

    /// Runs `steps` steps of endless requests, each with the time that its steps take; returns the time by client.
    fn run(queue: &mut FairQueue<u64>, steps: usize) -> BTreeMap<u64, u64> {
        let mut used = BTreeMap::new();
        for _ in 0..steps {
            let (client, took) = queue.pop().unwrap();
            queue.push(client, took);
            queue.charge(client, Duration::from_nanos(took));
            *used.entry(client).or_default() += took;
        }
        used
    }

    #[test]
    fn clients_get_equal_time_whatever_their_requests_are() {
        let mut queue = FairQueue::default();
        (0..100).for_each(|_| queue.push(1, 1000));
        queue.push(2, 10);
        queue.push(3, 300);
        let used = run(&mut queue, 10_000);
        assert!(used.values().max().unwrap() - used.values().min().unwrap() <= 1000, "{used:?}");
        assert_eq!(used.len(), 3);
    }

    #[test]
    fn quick_steps_alternate_with_the_others_of_their_client() {
        let mut queue = FairQueue::default();
        (1..=4).for_each(|step| queue.push(1, step));
        (11..=12).for_each(|step| queue.push_quick(1, step));
        assert!(std::iter::from_fn(|| queue.pop()).map(|(_, step)| step).eq([11, 1, 12, 2, 3, 4]));
    }

    #[test]
    fn an_idle_client_saves_up_no_time() {
        let mut queue = FairQueue::default();
        queue.push(1, 100);
        run(&mut queue, 1000);
        queue.push(2, 100);
        let used = run(&mut queue, 100);
        assert!(used[&1].abs_diff(used[&2]) <= 200, "{used:?}");
    }

    #[test]
    fn one_clients_requests_take_turns_and_idle_clients_are_forgotten() {
        let mut queue = FairQueue::default();
        for client in 0..10_000 {
            (1..=3).for_each(|request| queue.push(client, request));
            assert!(std::iter::from_fn(|| queue.pop()).eq([(client, 1), (client, 2), (client, 3)]));
        }
        assert!(queue.flows.len() <= IDLE_FLOWS_MAX);
    }
}
