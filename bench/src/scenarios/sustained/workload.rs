//! The objects and the sequence of writes. Both are seeded and independent of the server's timing.

use std::rc::Rc;

use anyhow::Context;
use bytes::Bytes;
use stdx::prng::Prng;
use tokio::sync::Mutex;

pub(super) struct Resource {
    pub(super) name: &'static str,
    /// Its share of the loaded objects, apart from the node leases.
    objects_percent: u64,
    writes_percent: u64,
}

pub(super) const RESOURCES: [Resource; 7] = [
    Resource { name: "pods", objects_percent: 50, writes_percent: 45 },
    Resource { name: "replicasets", objects_percent: 15, writes_percent: 8 },
    Resource { name: "configmaps", objects_percent: 15, writes_percent: 4 },
    Resource { name: "secrets", objects_percent: 15, writes_percent: 2 },
    Resource { name: "deployments", objects_percent: 5, writes_percent: 6 },
    Resource { name: "leases", objects_percent: 0, writes_percent: 20 },
    Resource { name: "events", objects_percent: 0, writes_percent: 15 },
];
/// The resources before this index hold the bulk of the data.
pub(super) const NODE_LEASES: usize = 5;
/// The only resource without a watch cache.
pub(super) const EVENTS: usize = 6;
pub(super) const NAMESPACES: u64 = 25;

/// Names an object. The name of a deleted object is not used again.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(super) struct Name {
    pub(super) resource: usize,
    pub(super) number: u64,
}

impl Name {
    pub(super) fn parse(resource: usize, key: &[u8]) -> anyhow::Result<Name> {
        let number = str::from_utf8(key)?.rsplit_once('-').context("a key without a number")?.1.parse()?;
        Ok(Name { resource, number })
    }

    pub(super) fn key(self) -> Bytes {
        let prefix = Prefix { resource: self.resource, namespace: Some(self.namespace()) };
        format!("{}/object-{:08x}-{}", prefix.path(), self.hash() >> 32, self.number).into()
    }

    /// The value that replaces the one of revision `previous`. Mostly repeated text, so that it compresses about 4 to 1.
    pub(super) fn value(self, previous: i64) -> Bytes {
        let mut prng = Prng::new(self.hash() ^ previous.cast_unsigned());
        let size_bytes = self.size_bytes();
        let mut value = Vec::with_capacity(size_bytes + 64);
        while value.len() < size_bytes {
            value.extend_from_slice(br#"},"f:metadata":{"f:labels":{"app.kubernetes.io/id":"#);
            value.extend_from_slice(&prng.next_u64().to_le_bytes());
            value.extend_from_slice(&prng.next_u64().to_le_bytes()[..5]);
        }
        value.truncate(size_bytes);
        value.into()
    }

    fn size_bytes(self) -> usize {
        let uniform = if self.resource < NODE_LEASES { (self.hash() % 10_001) as f64 / 1e4 } else { 0.0 };
        1000 + (19_000.0 * uniform.powi(4)) as usize
    }

    fn namespace(self) -> u64 {
        if self.resource == NODE_LEASES { 0 } else { self.number % NAMESPACES }
    }

    fn hash(self) -> u64 {
        Prng::new(self.number << 8 | self.resource as u64).next_u64()
    }
}

/// The objects of a resource in one namespace, or in all.
#[derive(Clone, Copy, Debug)]
pub(super) struct Prefix {
    pub(super) resource: usize,
    pub(super) namespace: Option<u64>,
}

impl Prefix {
    pub(super) fn all(resource: usize) -> Prefix {
        Prefix { resource, namespace: None }
    }

    /// The `key` and `range_end` of a request.
    pub(super) fn range(self) -> (Bytes, Bytes) {
        (format!("{}/", self.path()).into(), format!("{}0", self.path()).into())
    }

    pub(super) fn contains(self, name: Name) -> bool {
        name.resource == self.resource && self.namespace.is_none_or(|it| it == name.namespace())
    }

    pub(super) fn path(self) -> String {
        let namespace = self.namespace.map(|number| format!("/namespace-{number:02}")).unwrap_or_default();
        format!("/registry/{}{namespace}", RESOURCES[self.resource].name)
    }
}

pub(super) struct Object {
    pub(super) name: Name,
    /// 0 until it is created. Writes hold the lock, so those of one object run in order.
    pub(super) mod_revision: Mutex<i64>,
}

pub(super) struct Write {
    pub(super) object: Rc<Object>,
    pub(super) is_delete: bool,
}

pub(super) struct Workload {
    prng: Prng,
    /// By resource, the objects that exist once all writes so far are applied. Events are not tracked.
    objects: [Vec<Rc<Object>>; RESOURCES.len()],
    next_number: u64,
    renewals: usize,
}

impl Workload {
    pub(super) fn new(size_kb: u64) -> Workload {
        let mut workload =
            Workload { prng: Prng::new(1), objects: Default::default(), next_number: 0, renewals: 0 };
        for (index, resource) in RESOURCES.iter().enumerate() {
            let share = (size_kb * 1000 * resource.objects_percent).div_ceil(100 * MEAN_SIZE_BYTES);
            for _ in 0..if index == NODE_LEASES { NODES } else { share } {
                workload.create(index);
            }
        }
        workload
    }

    /// In random order, as the revisions of a cluster that has run for a while are.
    pub(super) fn objects(&self) -> Vec<Rc<Object>> {
        let mut objects = self.objects.concat();
        objects.sort_by_cached_key(|object| object.name.hash().rotate_left(32));
        objects
    }

    pub(super) fn next_write(&mut self) -> Write {
        let (draw, mut sum) = (self.prng.below(100), 0);
        let resource = RESOURCES.iter().position(|resource| {
            sum += resource.writes_percent;
            draw < sum
        });
        let resource = resource.expect("the shares add up to 100");
        let objects = &mut self.objects[resource];
        if resource == NODE_LEASES {
            self.renewals += 1;
            return Write { object: objects[self.renewals % objects.len()].clone(), is_delete: false };
        }
        if objects.is_empty() {
            return self.create(resource);
        }
        let index = self.prng.below(objects.len() as u64) as usize;
        match self.prng.below(10) {
            0 => self.create(resource),
            1 => Write { object: objects.swap_remove(index), is_delete: true },
            _ => Write { object: objects[index].clone(), is_delete: false },
        }
    }

    pub(super) fn next_read(&mut self) -> Option<Name> {
        let objects = &self.objects[self.prng.below(EVENTS as u64) as usize];
        Some(objects.get(self.prng.below(objects.len().max(1) as u64) as usize)?.name)
    }

    pub(super) fn create(&mut self, resource: usize) -> Write {
        let name = Name { resource, number: self.next_number };
        self.next_number += 1;
        let object = Rc::new(Object { name, mod_revision: Mutex::new(0) });
        if resource != EVENTS {
            self.objects[resource].push(object.clone());
        }
        Write { object, is_delete: false }
    }
}

const MEAN_SIZE_BYTES: u64 = 4800;
/// At 500 writes per second, each renews its lease every 10 s, as a kubelet does.
const NODES: u64 = 1000;

#[cfg(test)]
mod tests {
    use std::io::Write;

    use super::*;

    #[test]
    fn objects_have_the_stated_sizes_and_compress_four_to_one() {
        let objects = Workload::new(100_000).objects();
        let sizes = || objects.iter().map(|object| object.name.size_bytes());
        assert!(sizes().all(|size| (1000..=20_000).contains(&size)));
        assert!((98_000_000..104_000_000).contains(&sizes().sum::<usize>()));
        let mut encoder = flate2::write::GzEncoder::new(Vec::new(), flate2::Compression::default());
        objects[..100].iter().for_each(|object| encoder.write_all(&object.name.value(0)).unwrap());
        let ratio = sizes().take(100).sum::<usize>() as f64 / encoder.finish().unwrap().len() as f64;
        assert!((3.5..4.5).contains(&ratio), "{ratio}");
    }
}
