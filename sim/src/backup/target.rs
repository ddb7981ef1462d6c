//! The backup target of the simulator, and a stand-in for encryption.

use archive::{Encrypting, Store, StoreError, StoreResult};
use bytes::Bytes;
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::io::{self, Read, Write};
use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::sync::atomic::Ordering::Relaxed;

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum Fault {
    #[default]
    None,
    Down,
    Full,
    RejectsBases,
    /// Objects are stored, but every request fails.
    LosesResponses,
    /// Every third request fails, a read after some of its bytes.
    Flaky,
}

impl Fault {
    pub const ALL: [Self; 5] =
        [Self::Down, Self::Full, Self::LosesResponses, Self::RejectsBases, Self::Flaky];

    /// The name under which it is counted.
    pub fn name(self) -> &'static str {
        match self {
            Self::None => "healthy targets",
            Self::Down => "unreachable targets",
            Self::Full => "full targets",
            Self::Flaky => "flaky targets",
            Self::LosesResponses => "targets that lose responses",
            Self::RejectsBases => "targets that reject bases",
        }
    }
}

#[derive(Default)]
pub(crate) struct Objects {
    pub objects: Mutex<BTreeMap<String, Bytes>>,
    /// With the number of requests.
    fault: Mutex<(Fault, u64)>,
    /// The true time, if it was set, and when each object was stored. Both are in whole seconds, as in a bucket.
    times: Mutex<(Option<u64>, BTreeMap<String, u64>)>,
}

/// One cluster's way to the target.
pub(crate) struct Route {
    pub objects: Arc<Objects>,
    pub is_cut: Arc<AtomicBool>,
}

impl Route {
    fn reach(&self) -> StoreResult<&Objects> {
        if self.is_cut.load(Relaxed) {
            Err(StoreError::Unreachable("no route".into()))
        } else {
            Ok(&self.objects)
        }
    }
}

impl Store for Route {
    fn directories(&self) -> StoreResult<Vec<String>> {
        self.reach()?.directories()
    }

    fn list(&self, directory: &str, after: &str, each: &mut dyn FnMut(&str, u64)) -> StoreResult<()> {
        self.reach()?.list(directory, after, each)
    }

    fn list_times(&self, directory: &str, after: &str, each: &mut dyn FnMut(&str, u64)) -> StoreResult<()> {
        self.reach()?.list_times(directory, after, each)
    }

    fn create(
        &self,
        name: &str,
        size: u64,
        pieces: &mut dyn Iterator<Item = StoreResult<Bytes>>,
    ) -> StoreResult<()> {
        self.reach()?.create(name, size, pieces)
    }

    fn read(&self, name: &str, each: &mut dyn FnMut(&[u8]) -> StoreResult<()>) -> StoreResult<()> {
        self.reach()?.read(name, each)
    }

    fn delete(&self, names: &[String]) -> StoreResult<()> {
        self.reach()?.delete(names)
    }
}

impl Objects {
    pub fn set(&self, fault: Fault) {
        self.fault.lock().0 = fault;
    }

    pub fn set_time(&self, now_us: u64) {
        self.times.lock().0 = Some(now_us / 1_000_000 * 1_000_000);
    }

    pub fn fault(&self) -> Fault {
        self.fault.lock().0
    }

    /// Also during a fault, whose course this does not change.
    pub fn timelines(&self) -> Vec<archive::Timeline> {
        let fault = std::mem::take(&mut *self.fault.lock());
        let timelines = archive::timelines(self).expect("there is no fault");
        *self.fault.lock() = fault;
        timelines
    }

    /// The Raft index at which the archived log ends.
    pub fn end(&self) -> u64 {
        self.timelines().iter().flat_map(|it| &it.segments).map(|it| it.to.link.index).max().unwrap_or(0)
    }

    /// Fails in an outage, and with the `other` fault.
    fn reach(&self, other: Fault) -> StoreResult<()> {
        let mut state = self.fault.lock();
        state.1 += 1;
        match state.0 {
            Fault::None => Ok(()),
            Fault::Down => Err(StoreError::Unreachable("an outage".into())),
            Fault::Flaky if state.1.is_multiple_of(3) => Err(StoreError::Unavailable("slow down".into())),
            fault if fault == other => Err(StoreError::Failed(format!("{fault:?}"))),
            _ => Ok(()),
        }
    }
}

impl Store for Objects {
    fn directories(&self) -> StoreResult<Vec<String>> {
        let (objects, mut all) = (self.objects.lock(), Vec::<String>::new());
        while let Some((name, _)) =
            objects.range(all.last().map(|last| format!("{last}0")).unwrap_or_default()..).next()
        {
            all.push(name.split('/').next().unwrap_or_default().into());
        }
        self.reach(Fault::Down).map(|()| all)
    }

    fn list(&self, directory: &str, after: &str, each: &mut dyn FnMut(&str, u64)) -> StoreResult<()> {
        let objects = self.objects.lock();
        let listed = objects
            .range(directory.max(after).to_owned()..)
            .take_while(|(name, _)| name.starts_with(directory));
        listed.filter(|(name, _)| *name != after).for_each(|(name, object)| each(name, object.len() as u64));
        self.reach(Fault::Down)
    }

    fn create(
        &self,
        name: &str,
        size: u64,
        pieces: &mut dyn Iterator<Item = StoreResult<Bytes>>,
    ) -> StoreResult<()> {
        self.reach(Fault::Full)?;
        if name.contains("/base/") {
            self.reach(Fault::RejectsBases)?;
        }
        let object = Bytes::from(pieces.collect::<StoreResult<Vec<_>>>()?.concat());
        assert_eq!(object.len() as u64, size, "an upload has the size that it announces");
        let old = self.objects.lock().insert(name.into(), object.clone());
        assert!(old.is_none_or(|old| old == object), "{name} is overwritten with other bytes");
        let (now_us, times) = &mut *self.times.lock();
        times.extend(now_us.map(|now_us| (name.to_owned(), now_us)));
        self.reach(Fault::LosesResponses)
    }

    fn list_times(&self, directory: &str, after: &str, each: &mut dyn FnMut(&str, u64)) -> StoreResult<()> {
        let times = self.times.lock();
        self.list(directory, after, &mut |name, _| {
            if let Some(time_us) = times.1.get(name) {
                each(name, *time_us);
            }
        })
    }

    fn read(&self, name: &str, each: &mut dyn FnMut(&[u8]) -> StoreResult<()>) -> StoreResult<()> {
        let object = self.objects.lock().get(name).cloned();
        let (first, rest) = object.as_ref().map_or((&[][..], &[][..]), |it| it.split_at(it.len() / 2));
        each(first)?;
        self.reach(Fault::Down)?;
        object.as_ref().ok_or_else(|| StoreError::NotFound(name.into()))?;
        each(rest)
    }

    fn delete(&self, names: &[String]) -> StoreResult<()> {
        self.reach(Fault::Down)?;
        names.iter().for_each(|name| drop(self.objects.lock().remove(name)));
        Ok(())
    }
}

/// Flips every bit after an age header. Real encryption needs randomness, which the simulator does not have.
#[derive(Debug)]
pub(crate) struct Mask;

const HEADER: &[u8] = b"age-encryption.org/mask\n";

struct Masked<T>(T);

impl<T: Write> Write for Masked<T> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.0.write(&bytes.iter().map(|byte| !byte).collect::<Vec<_>>())
    }

    fn flush(&mut self) -> io::Result<()> {
        self.0.flush()
    }
}

impl<T: Write> Encrypting for Masked<T> {
    fn finish(self: Box<Self>) -> io::Result<()> {
        Ok(())
    }
}

impl<T: Read> Read for Masked<T> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let len = self.0.read(buffer)?;
        buffer[..len].iter_mut().for_each(|byte| *byte = !*byte);
        Ok(len)
    }
}

impl archive::Recipients for Mask {
    fn fingerprint(&self) -> u64 {
        1
    }

    fn encrypt<'a>(&self, mut output: Box<dyn Write + 'a>) -> io::Result<Box<dyn Encrypting + 'a>> {
        output.write_all(HEADER)?;
        Ok(Box::new(Masked(output)))
    }
}

impl archive::Identities for Mask {
    fn decrypt<'a>(&self, mut input: Box<dyn Read + 'a>) -> io::Result<Option<Box<dyn Read + 'a>>> {
        let mut header = [0; HEADER.len()];
        input.read_exact(&mut header)?;
        // age authenticates its header.
        if header != HEADER {
            return Err(io::Error::other("its age header is invalid"));
        }
        Ok(Some(Box::new(Masked(input))))
    }
}
